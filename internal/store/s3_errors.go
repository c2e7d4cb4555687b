package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"strings"

	"github.com/minio/minio-go/v7"

	"sluice/internal/outcome"
)

// maxSaid is how many characters are kept of what a server says of an error.
const maxSaid = 300

var (
	// errOverlap is a conflict with a write that was under way. It says nothing about the condition.
	errOverlap        = fmt.Errorf("%w", ErrConflict)
	errNotImplemented = fmt.Errorf("%w", ErrDenied)
)

// An action is a right, as a policy names it.
type action string

const (
	getObject    action = "s3:GetObject"
	putObject    action = "s3:PutObject"
	deleteObject action = "s3:DeleteObject"
	listBucket   action = "s3:ListBucket"
)

// fault turns the error of an action on a key into one of this package.
func (s *s3) fault(err error, tried action, key string) error {
	if errors.Is(err, context.Canceled) { // which is no fault of the store
		return broken{outcome.Stopped}
	}
	if errors.Is(err, ErrTooLarge) || errors.As(err, new(credentialsError)) {
		return err
	}
	if fault := cmp.Or(proxyFault(err), authorityFault(err)); fault != nil {
		return fault
	}
	r := minio.ToErrorResponse(err)
	code := strings.TrimPrefix(line(r.Code), fmt.Sprint(r.StatusCode, " ")) // without a body, it is the status line
	said := fmt.Sprintf("%s (%d %s)", line(r.Message), r.StatusCode, code)
	switch {
	case r.Code == minio.NoSuchKey || r.Code == "NotFound" && r.StatusCode == http.StatusNotFound:
		return fs.ErrNotExist
	case r.StatusCode == http.StatusNotModified:
		return ErrNotModified
	case r.StatusCode == http.StatusRequestedRangeNotSatisfiable:
		return ErrRange
	case r.StatusCode == http.StatusPreconditionFailed:
		return ErrConflict
	case r.StatusCode == http.StatusConflict:
		return errOverlap
	case r.StatusCode == http.StatusNotImplemented || r.Code == minio.NotImplemented:
		return fmt.Errorf("%w: %s", errNotImplemented, said)
	case r.StatusCode < 400 || r.StatusCode >= 500 || r.StatusCode == http.StatusTooManyRequests ||
		r.StatusCode == http.StatusRequestTimeout:
		return fmt.Errorf("%w: %s", ErrTransient, line(err.Error()))
	}
	source, anonymous := s.credentials.current()
	switch {
	case anonymous != nil:
		return fmt.Errorf("%w: %s. No credentials were found: %s", ErrDenied, said, anonymous)
	case r.Code == minio.AccessDenied:
		return fmt.Errorf("%w: %s. The credentials of %s need %s", ErrDenied, said, source, s.rights(tried, key))
	case r.StatusCode == http.StatusForbidden, r.Code == "InvalidToken", r.Code == "ExpiredToken":
		// An unknown key, a wrong secret, a wrong clock: no right would help.
		return fmt.Errorf("%w: %s. The credentials are those of %s", ErrDenied, said, source)
	}
	return fmt.Errorf("%w: %s", ErrDenied, said)
}

// rights names what a policy must allow for an action on a key.
func (s *s3) rights(tried action, key string) string {
	bucket := "arn:aws:s3:::" + s.bucket
	onBucket := fmt.Sprintf("%s on %s", listBucket, bucket)
	onObject := fmt.Sprintf("%s on %s/%s%s", tried, bucket, s.prefix, key)
	switch tried {
	case listBucket:
		return onBucket
	case getObject: // AWS gives both the same answer
		return onObject + " or, if that object does not exist, " + onBucket
	}
	return onObject
}

// line returns what a server says as one short line: else it could print lines of its own at a terminal.
func line(said string) string {
	return fmt.Sprintf("%.*s", maxSaid, strings.Join(strings.Fields(strings.ToValidUTF8(said, "?")), " "))
}
