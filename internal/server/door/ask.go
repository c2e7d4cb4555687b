package door

import (
	"fmt"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"time"

	"sluice/internal/contract"
	"sluice/internal/store"
)

// Limits of a request.
const (
	maxURI = 1 << 10 // bytes of a request's target

	maxAskedWait = time.Minute // that a request may ask for. It gets no more than store.MaxWait
)

// A kind is what a request is for.
type kind string

const (
	bell      kind = "serial"
	pointer   kind = "pointer"
	trust     kind = "trust"
	asset     kind = "bootstrap"
	heartbeat kind = "heartbeat"
	keys      kind = "keys"    // that a box signs its heartbeats with; written once
	receipt   kind = "receipt" // which all boxes of its fleet may read
	news      kind = "news"    // of receipts

	invited kind = "invitation" // for which a stranger may ask
)

// An ask is a request of a valid form. caller.may decides whether the caller may make it.
type ask struct {
	kind   kind
	fleet  string         // fleet whose part of the store is asked for; "" for the store itself
	key    string         // in that part
	label  contract.Label // of the box that a heartbeat, a receipt or keys belong to
	wait   time.Duration  // for the bell, or for news
	writes bool
	boxes  []contract.Label // of which news is wanted
	cursor int64            // since when
	offset int64            // first byte of an asset; -1 for all of it
	size   int64            // of what is written

	invitation contract.Digest
}

// A refusal is an answer that the door gives without asking the store.
type refusal struct {
	status int
	text   string
}

func (r *refusal) Error() string { return r.text }

func refuse(status int, text string) error { return &refusal{status, text} }

var (
	// The characters of a key. An attacker could otherwise hide a ".." in an escape.
	targetForm  = regexp.MustCompile(`^/[A-Za-z0-9._/-]+$`)
	assetForm   = regexp.MustCompile(`^bootstrap/([^/]+)/([^/]+)/([^/]+)$`)
	ownForm     = regexp.MustCompile(`^status/(boxes|keys|logs|receipts)/([^/]+)\.(json|age)$`)
	invitedForm = regexp.MustCompile(`^` + contract.UsesPrefix + `([0-9a-f]{64})\.json$`)
	rangeForm   = regexp.MustCompile(`^bytes=(0|[1-9][0-9]{0,17})-$`)
	waitForm    = regexp.MustCompile(`^wait=([1-9][0-9]?)s$`)
)

// parse reads a request. It accepts only the exact forms that boxes use. Everything
// else is refused before the store is asked, whatever else is in the bucket.
func parse(r *http.Request) (ask, error) {
	a := ask{offset: -1}
	path, query, asked := strings.Cut(r.RequestURI, "?")
	if len(r.RequestURI) > maxURI || !targetForm.MatchString(path) || strings.Contains(path, "//") ||
		strings.Contains(path, "/.") {
		return a, refuse(http.StatusNotFound, "not found")
	}
	a.key = path[1:]
	if rest, ok := strings.CutPrefix(a.key, "fleets/"); ok {
		fleet, key, ok := strings.Cut(rest, "/")
		if _, err := contract.Parse[contract.Label](fleet); !ok || err != nil {
			return a, refuse(http.StatusNotFound, "not found")
		}
		a.fleet, a.key = fleet, key
	}
	if !a.shape() {
		return a, refuse(http.StatusNotFound, "not found")
	}
	if err := a.method(r); err != nil {
		return a, err
	}
	if asked {
		m := waitForm.FindStringSubmatch(query)
		if m == nil || a.kind != bell && a.kind != news || r.Method != http.MethodGet {
			return a, refuse(http.StatusBadRequest, "only control/serial and status/receipts/news take a query: wait=1s to "+
				"wait=60s")
		}
		s, _ := strconv.Atoi(m[1])
		wait := time.Duration(s) * time.Second
		if wait > maxAskedWait {
			return a, refuse(http.StatusBadRequest, "the longest wait is 60s")
		}
		a.wait = min(wait, store.MaxWait)
	}
	if err := a.readNews(r.Header); err != nil {
		return a, err
	}
	return a, a.ranges(r)
}

// readNews reads of which boxes news is wanted.
func (a *ask) readNews(header http.Header) (err error) {
	if a.kind != news {
		return nil
	}
	if cursor := header.Get(store.CursorHeader); cursor != "" {
		if a.cursor, err = strconv.ParseInt(cursor, 10, 64); err != nil {
			return refuse(http.StatusBadRequest, "this is no cursor of a door")
		}
	}
	for name := range strings.FieldsSeq(header.Get(store.BoxesHeader)) {
		label, err := contract.Parse[contract.Label](name)
		if err != nil || len(a.boxes) == contract.MaxGroup {
			return refuse(http.StatusBadRequest, fmt.Sprintf("%s must name up to %d boxes", store.BoxesHeader,
				contract.MaxGroup))
		}
		a.boxes = append(a.boxes, label)
	}
	return nil
}

// shape finds out which kind of object a key names.
func (a *ask) shape() bool {
	if contract.KeyForm(a.key) != nil {
		return false
	}
	_, _, _, isPointer := contract.ParsePointerKey(a.key)
	_, isTrust := contract.ParseTrustKey(a.key)
	file, own := assetForm.FindStringSubmatch(a.key), ownForm.FindStringSubmatch(a.key)
	switch id := invitedForm.FindStringSubmatch(a.key); {
	case id != nil:
		a.kind = invited
		a.invitation = contract.Digest(id[1])
	case a.key == contract.SerialKey:
		a.kind = bell
	case a.key == store.ReceiptNewsKey:
		a.kind = news
	case isPointer:
		a.kind = pointer
	case isTrust:
		a.kind = trust
	case a.key == contract.BoxesKey: // in which a box looks whether it was forgotten
		a.kind = asset // it can be long
	case file != nil:
		_, cerr := contract.Parse[contract.Component](file[1])
		_, verr := contract.Parse[contract.Version](file[2])
		a.kind = asset
		return cerr == nil && verr == nil
	case own != nil:
		label, err := contract.Parse[contract.Label](own[2])
		a.kind, a.label = heartbeat, label
		switch own[1] {
		case "keys":
			a.kind = keys
		case "receipts":
			a.kind = receipt
		}
		return err == nil && (own[1] == "logs") == (own[3] == "age")
	}
	return a.kind != ""
}

// method checks the method of a request, and its body.
func (a *ask) method(r *http.Request) error {
	if r.Method == http.MethodGet || r.Method == http.MethodHead {
		if r.ContentLength != 0 {
			return refuse(http.StatusBadRequest, "a request that reads has no body")
		}
		return nil
	}
	limit := int64(contract.MaxReport)
	if a.kind == invited {
		limit = maxEnrolment
	}
	switch {
	case r.Method != http.MethodPut || a.label == "" && a.kind != invited:
		return refuse(http.StatusMethodNotAllowed, "this can only be read")
	case r.ContentLength < 0:
		return refuse(http.StatusLengthRequired, "a body needs a Content-Length")
	case r.ContentLength == 0:
		return refuse(http.StatusBadRequest, "the body is empty")
	case r.ContentLength > limit:
		return refuse(http.StatusRequestEntityTooLarge, fmt.Sprintf("a body has at most %d bytes", limit))
	case r.Header.Get("Content-Encoding") != "" || r.Header.Get("Content-Range") != "":
		return refuse(http.StatusUnsupportedMediaType, "a body must be sent whole and without an encoding")
	case r.Header.Get("If-Match") != "" || r.Header.Get("If-None-Match") != "":
		return refuse(http.StatusPreconditionFailed, "a box writes without conditions")
	}
	a.size = r.ContentLength
	a.writes = true
	return nil
}

// ranges returns the first byte that is asked for.
func (a *ask) ranges(r *http.Request) error {
	all := r.Header.Values("Range")
	if len(all) == 0 {
		return nil
	}
	m := rangeForm.FindStringSubmatch(all[0])
	if len(all) > 1 || m == nil || a.kind != asset {
		return refuse(http.StatusRequestedRangeNotSatisfiable, "only objects below bootstrap/ have ranges, as bytes=N-")
	}
	a.offset, _ = strconv.ParseInt(m[1], 10, 64)
	return nil
}
