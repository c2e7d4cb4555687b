package verb

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"strings"
	"time"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/operator/authority"
	"sluice/internal/operator/keyfile"
	"sluice/internal/operator/profile"
	"sluice/internal/operator/repo"
	"sluice/internal/operator/userfile"
	"sluice/internal/outcome"
	"sluice/internal/store"
)

// Init begins a deployment, or brings the file up to date with which its boxes are enrolled.
type Init struct {
	Home  *profile.Home // nil: the deployment is new
	Name  string        // that a new one gets on this machine; "": profile.DefaultName
	Store store.Store

	BoxStore     string // the store as boxes see it; "": as before, or the same
	Fleet        string // "": as before
	KeyFile      string // of the key that signs from day to day; "": a new one in the home
	RecoveryFile string // "": in the home
	Bootstrap    Bootstrap

	StoreFolder string      // of Store, which is made if it is missing; "": the store must be there
	Door        DoorAddress // that gets a certificate of the deployment's authority. It overrules BoxStore
	DoorFiles   string      // the folder for that certificate and its key
}

// An InitPlan is an Init that can be carried out.
type InitPlan struct {
	Init
	Deployment       contract.Deployment // a new one has no keys yet
	PreviousBoxStore string              // "" if the deployment is new
}

// An InitResult is a deployment in which boxes can be enrolled.
type InitResult struct {
	Home         *profile.Home
	KeyFile      string
	RecoveryFile string         // "" unless the key was made just now
	Setup        contract.Setup // that boxes get
	HasPipeline  bool           // the store has Sluice's own programs, which each box needs
	Replaced     bool           // the enrolment key of the deployment file was replaced, on another machine
	Authority    []byte         // the deployment's own, if it vouches for the boxes' store; DER
}

// Plan makes the deployment file, and checks that nothing is in the way of a new deployment.
func (i Init) Plan(ctx context.Context) (*InitPlan, error) {
	i.Name = cmp.Or(i.Name, profile.DefaultName)
	p := &InitPlan{Init: i}
	if i.Home != nil {
		p.Deployment = i.Home.Deployment
	}
	d := &p.Deployment
	d.Schema = contract.One
	d.Fleet = cmp.Or(i.Fleet, d.Fleet)
	p.PreviousBoxStore = d.Store
	d.Store = cmp.Or(i.BoxStore, d.Store, i.Store.String())
	if i.Door.Host != "" {
		d.Store = i.Door.boxStore(i.Store)
		if err := i.checkDoor(); err != nil {
			return nil, err
		}
	}
	d.Components = map[contract.Component]contract.Channel{layout.Box: DefaultChannel}
	if _, err := store.Open(d.Store); err != nil {
		return nil, fmt.Errorf("-box-store: %w", err)
	}
	if _, query, _ := strings.Cut(d.Store, "?"); strings.Contains(query, "@") { // everybody on a box can read it
		return nil, outcome.Usage("the endpoint must not hold a user or a password: see 'The store' in the guide")
	}
	if i.Home != nil {
		return p, i.checkFollow(ctx)
	}
	if _, err := profile.NewHomeOf(i.Name); err != nil {
		return nil, err
	}
	if i.StoreFolder != "" && !userfile.Exists(i.StoreFolder) {
		return p, nil
	}
	return p, Unprepared(ctx, i.Store)
}

// checkFollow returns an error if the boxes of a known deployment follow something else than the request says.
func (i Init) checkFollow(ctx context.Context) error {
	if len(i.Bootstrap.Follow) == 0 {
		return nil
	}
	s, err := repo.Open(ctx, i.Home, i.Store)
	if errors.Is(err, repo.ErrNoDeployment) { // Commit finishes an interrupted run, or says why it can't
		return nil
	}
	if err != nil {
		return err
	}
	first, err := Bootstrap{Follow: i.Bootstrap.Follow}.Plan(ctx, s)
	first.Close()
	return err
}

// Commit makes what is missing: keys, home, trust document, the first promotes, and the door's certificate. If it is
// interrupted, the request can be made again. With an error the result still names the keys that were made.
func (p *InitPlan) Commit(ctx context.Context, progress Progress) (InitResult, error) {
	if p.StoreFolder != "" {
		if err := userfile.Disk.Mkdir(p.StoreFolder, 0o755); err != nil {
			return InitResult{}, err
		}
	}
	// Before the deployment file names the door: a home that then lacks the key takes it to be on another machine.
	if err := p.makeAuthority(ctx); err != nil {
		return InitResult{}, err
	}
	result, err := p.commitDeployment(ctx, progress)
	if err != nil {
		return result, err
	}
	if p.Door.Host != "" {
		if err := (authority.Request{Home: result.Home, Host: p.Door.Host, Folder: p.DoorFiles}).Issue(ctx); err != nil {
			return result, err
		}
		if err := announceAuthority(ctx, p.Store, result); err != nil {
			return result, err
		}
	}
	result.Authority, err = authority.For(result.Home, p.Deployment.Store)
	return result, err
}

func (p *InitPlan) commitDeployment(ctx context.Context, progress Progress) (result InitResult, err error) {
	if p.Home == nil {
		result, err = p.create(ctx)
	} else {
		result = InitResult{Home: p.Home, KeyFile: p.KeyFile}
		err = Renew(ctx, p.Store, p.Home, p.Deployment)
	}
	if err != nil {
		return result, err
	}
	s, err := repo.Open(ctx, result.Home, p.Store)
	if err != nil {
		return result, err
	}
	result.Replaced = !s.Trust.Enrols(result.Home.Deployment.Enrolment)
	first, err := p.Bootstrap.Plan(ctx, s)
	result.Setup = first.Setup
	result.HasPipeline = first.HasPipeline
	defer first.Close() // a plan that has failed may have files, too
	if err != nil || len(first.Steps) == 0 {
		return result, err
	}
	key, err := keyfile.ReadPrivate(result.KeyFile) // only now: who only renews the file needs none
	if err != nil {
		return result, err
	}
	s.Keys = []ed25519.PrivateKey{key}
	if _, err := first.Commit(ctx, progress); err != nil {
		return result, err
	}
	// From now on the deployment file says that there is a setup, so it can't be removed unnoticed.
	return result, Renew(ctx, p.Store, result.Home, result.Home.Deployment)
}

// create makes the keys and the home of a new deployment.
func (p *InitPlan) create(ctx context.Context) (InitResult, error) {
	dir, err := profile.NewHomeOf(p.Name)
	if err != nil {
		return InitResult{}, err
	}
	unfinished := &profile.Home{Dir: dir}
	release, err := unfinished.Lock(ctx) // two may begin it at once
	if err != nil {
		return InitResult{}, err
	}
	defer release()
	if _, err := p.Plan(ctx); err != nil { // one of them has, meanwhile
		return InitResult{}, err
	}
	if err := store.CheckConditions(ctx, p.Store); err != nil {
		return InitResult{}, err
	}
	keyFile, key, err := signingKey(dir, p.KeyFile)
	if err != nil {
		return InitResult{}, err
	}
	recoveryFile := cmp.Or(p.RecoveryFile, unfinished.Recovery())
	recovery, err := recoveryKey(recoveryFile, p.Store)
	if err != nil {
		return InitResult{}, err
	}
	home, err := CreateDeployment(ctx, p.Store, dir, p.Deployment, homeSettings(p.Store, keyFile), key, recovery,
		time.Now())
	if err != nil {
		return InitResult{}, err
	}
	return InitResult{Home: home, KeyFile: keyFile, RecoveryFile: recoveryFile}, nil
}

// recoveryKey makes the recovery key, or takes the one that an interrupted run has made.
func recoveryKey(file string, s store.Store) (ed25519.PublicKey, error) {
	var key ed25519.PrivateKey
	var err error
	if userfile.Exists(file) {
		key, err = keyfile.ReadPrivate(file)
	} else {
		key, err = keyfile.New(file, fmt.Sprintf(recoveryText, s, time.Now().Format(time.DateOnly)))
	}
	if err != nil {
		return nil, err
	}
	return key.Public().(ed25519.PublicKey), nil
}

// recoveryText stands above the recovery key, for the person who finds the printout in ten years.
const recoveryText = `Recovery key of the Sluice deployment in
    %s
made on %s. Print this page and keep it in a safe. Then delete the file.

Whoever has this key can decide who signs the software of your boxes. You need
it when the everyday key is lost or stolen. Type the lines below, from BEGIN to
END, into a file, and follow "A key is lost" in the guide.

`
