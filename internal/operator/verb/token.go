package verb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"sluice/internal/config"
	"sluice/internal/contract"
	"sluice/internal/operator/profile"
	"sluice/internal/operator/repo"
	"sluice/internal/outcome"
	"sluice/internal/store"
	"sluice/internal/token"
)

// Token gives a box access to a door, or a person or a build server access to the console; or it turns a box away.
type Token struct {
	Label       contract.Label
	Fleet       contract.Label    // of the box, if the store has it below fleets/NAME
	Deny, Allow bool              // the box's token and client certificates, and only the latter
	Role        contract.Role     // "": it is for a box
	Only        []contract.Target // what a build server may promote
	Life        *time.Duration    // of the token of a user; nil: userTokenLife
	Caller      contract.Label    // who asks through a console; "" on its own machine
}

// A TokenAction is what a Token does.
type TokenAction string

// The actions.
const (
	TokenForBox  TokenAction = "box-token"
	TokenForUser TokenAction = "user-token"
	DenyBox      TokenAction = "deny"
	AllowBox     TokenAction = "allow"
)

// A TokenPlan is a Token that can be carried out.
type TokenPlan struct {
	Token
	Action TokenAction
	// History records the act, with its keys and under the name of its actor. Without it, tokens are made all the same.
	History *repo.Repo
	Renews  bool // it is for the caller, whose other tokens stay valid

	store store.Store   // that has the hashes
	home  *profile.Home // that keeps a copy of those of boxes; may be nil
}

// A TokenResult has the token that was made, if one was. It is stored nowhere.
type TokenResult struct {
	Secret string
	Until  contract.Time // zero: it does not end
}

// userTokenLife is how long the token of a person or a build server is valid, unless the request says.
const userTokenLife = 30 * 24 * time.Hour

// Check returns what is wrong with the request, without looking at the store.
func (t Token) Check() error {
	switch {
	case t.Deny && t.Allow:
		return outcome.Usage("give either -deny or -allow")
	case t.Role != "" && (t.Deny || t.Allow):
		return outcome.Guide("-role makes a token, and -deny and -allow are for boxes. To take a person's access away: "+
			"sluice forget %s", t.Label)
	case len(t.Only) > 0 && t.Role != contract.RoleBuild:
		return outcome.Usage("-only is for a build server: add -role build")
	case t.Life != nil && t.Role == "":
		return outcome.Usage("-expires is for a person or a build server: add -role. The token of a box does not end")
	case t.Life != nil && *t.Life <= 0:
		return outcome.Usage("-expires must be more than 0, as in 90d: the token of a person or a build server always ends")
	}
	return nil
}

// PlanForUser plans a request that has a role.
func (t Token) PlanForUser(ctx context.Context, h *profile.Home) (*TokenPlan, error) {
	if err := t.Check(); err != nil {
		return nil, err
	}
	user, err := findUser(ctx, h, t.Label)
	if err != nil {
		return nil, err
	}
	renews := t.Caller == t.Label
	switch {
	case token.IsAddressName(t.Label) && hasRoleRules(h), user != nil && token.ByProvider(*user):
		return nil, outcome.About(outcome.InputName,
			outcome.Usage(`names such as %s are for those who use single sign-on: choose one without ".at."`, t.Label))
	case renews && user != nil && user.Role != t.Role:
		return nil, outcome.Guide("you are %s, and a token for yourself keeps that role: sluice token %s -role %[1]s",
			user.Role, t.Label)
	}
	users, err := h.ConsoleTokens()
	return &TokenPlan{Token: t, Action: TokenForUser, Renews: renews, store: users}, err
}

// hasRoleRules reports whether a deployment gives roles by single sign-on.
func hasRoleRules(h *profile.Home) bool {
	for _, key := range config.RoleKeys {
		if h.Settings[key] != "" {
			return true
		}
	}
	return false
}

// PlanForBox plans a request without a role. The tokens of boxes are not signed, so h may be nil.
func (t Token) PlanForBox(ctx context.Context, h *profile.Home, s store.Store) (*TokenPlan, error) {
	if err := t.Check(); err != nil {
		return nil, err
	}
	p := &TokenPlan{Token: t, Action: TokenForBox, store: s, home: h}
	switch {
	case t.Allow:
		p.Action = AllowBox
	case t.Deny:
		p.Action = DenyBox
		return p, t.checkNoUser(ctx, h, s)
	}
	return p, nil
}

// checkNoUser returns an error if the label is only that of a user of the console, whom -deny would leave alone.
func (t Token) checkNoUser(ctx context.Context, h *profile.Home, s store.Store) error {
	if h == nil {
		return nil
	}
	user, err := findUser(ctx, h, t.Label)
	if err != nil || user == nil {
		return err
	}
	boxes, _, err := token.Read(ctx, s, "")
	for _, box := range boxes.Tokens {
		if box.Label == t.Label {
			return nil
		}
	}
	return cmp.Or(err, outcome.Guide("%s is %s at the console, and -deny is for boxes. To take that away: "+
		"sluice forget %[1]s", t.Label, user.Role))
}

// Commit carries the plan out.
func (p *TokenPlan) Commit(ctx context.Context, now time.Time) (result TokenResult, err error) {
	switch p.Action {
	case TokenForUser:
		result, err = p.makeForUser(ctx, now)
	case TokenForBox:
		result.Secret, err = token.Make(ctx, p.store, p.Label, string(p.Fleet), now)
	case DenyBox:
		err = token.Deny(ctx, p.store, p.Label, string(p.Fleet), now)
	case AllowBox:
		var wasDenied bool
		if wasDenied, err = token.Allow(ctx, p.store, p.Label, string(p.Fleet)); err == nil && !wasDenied {
			err = fmt.Errorf("the client certificates of box %s are accepted already", p.Label)
		}
	}
	if err == nil {
		KeepTokens(ctx, p.home, p.store)
		p.record(ctx)
	}
	return result, err
}

var tokenActs = map[TokenAction]contract.ActKind{TokenForBox: contract.ActBoxToken, TokenForUser: contract.ActUserLetIn,
	DenyBox: contract.ActBoxDenied, AllowBox: contract.ActBoxAllowed}

func (p *TokenPlan) record(ctx context.Context) {
	if p.History != nil {
		p.History.Record(ctx, contract.Act{Kind: tokenActs[p.Action], Names: []contract.Label{p.Label}, Role: p.Role,
			Only: p.Only})
	}
}

// Lifetime returns how long a user's token is to be valid.
func (t Token) Lifetime() time.Duration {
	if t.Life != nil {
		return *t.Life
	}
	return userTokenLife
}

func (p *TokenPlan) makeForUser(ctx context.Context, now time.Time) (TokenResult, error) {
	write := token.MakeFor
	if p.Renews {
		write = token.Renew
	}
	until := contract.At(now.Add(p.Lifetime()))
	secret, err := write(ctx, p.store, contract.Token{Label: p.Label, Role: p.Role, Only: p.Only, By: p.Caller,
		At: contract.At(now), Until: until})
	return TokenResult{Secret: secret, Until: until}, err
}

// KeepTokens copies the tokens of boxes to a home, which may be nil, for a restore. It does not if the store is not
// that of the home's deployment, or is lost: the copy may be all that is left.
func KeepTokens(ctx context.Context, h *profile.Home, s store.Store) {
	if h == nil || h.Dir == "" {
		return
	}
	if snapshot, err := repo.Open(ctx, h, s); err == nil {
		snapshot.KeepCopies(ctx)
	}
}

// Users returns the tokens of the people and build servers that may use the console, by name. Whoever has
// renewed has several, of which the last to end comes first. For some, token.ByProvider holds.
func Users(ctx context.Context, h *profile.Home) ([]contract.Token, error) {
	users, err := h.ConsoleTokens()
	if err != nil {
		return nil, err
	}
	tokens, _, err := token.Read(ctx, users, "")
	return slices.SortedFunc(maps.Values(tokens.Tokens), func(a, b contract.Token) int {
		return cmp.Or(cmp.Compare(a.Label, b.Label), b.Until.Compare(a.Until.Time))
	}), err
}

// findUser returns the token of a user of the console; nil if there is none.
func findUser(ctx context.Context, h *profile.Home, label contract.Label) (*contract.Token, error) {
	if h.Dir == "" { // a deployment file lets nobody in
		return nil, nil
	}
	all, err := Users(ctx, h)
	if i := slices.IndexFunc(all, func(t contract.Token) bool { return t.Label == label }); i >= 0 {
		return &all[i], nil
	}
	return nil, err
}

// checkNotSelf returns an error if the caller at a console would be locked out.
func checkNotSelf(caller, label contract.Label) error {
	if caller != label {
		return nil
	}
	return outcome.About(outcome.InputName, errors.New("your own token would end at once, and you could not go on: "+
		"another owner must do this, or you on the console's machine"))
}
