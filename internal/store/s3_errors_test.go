package store_test

import (
	"errors"
	"strings"
	"testing"

	"sluice/internal/store"
	"sluice/test/bucket"
	"sluice/test/golden"
)

func TestADenialNamesTheRight(t *testing.T) {
	server := startS3(t, "reader")
	server.Allow(t, "fleet", map[string]string{"reader": `{"Version": "2012-10-17", "Statement": [
		{"Effect": "Allow", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::fleet/shop/control/*"}]}`})
	t.Setenv("AWS_ACCESS_KEY_ID", "reader")
	t.Setenv("AWS_SECRET_ACCESS_KEY", bucket.Secret("reader"))
	s := openS3(t, server.With(t, bucket.HidesMissing), "/shop")
	_, forbidden := s.Get(t.Context(), "status/a", 10, "")
	_, missing := s.Get(t.Context(), "control/a", 10, "")
	_, written := store.PutBytes(t.Context(), s, "control/a", nil, store.Condition{})
	_, listed := s.List(t.Context(), "control/")
	for _, c := range []struct {
		right string
		err   error
	}{
		{"s3:GetObject", forbidden},
		{"s3:ListBucket", missing},
		{"s3:PutObject", written},
		{"s3:DeleteObject", s.Delete(t.Context(), "control/a")},
		{"s3:ListBucket", listed},
	} {
		if !errors.Is(c.err, store.ErrDenied) || !strings.Contains(c.err.Error(), c.right) {
			t.Errorf("got %v, want %s", c.err, c.right)
		}
		golden.Wording(t, c.err)
	}

	// No right helps against a wrong secret.
	t.Setenv("AWS_SECRET_ACCESS_KEY", "mistyped")
	_, err := openS3(t, server.Address, "/shop").Get(t.Context(), "control/a", 10, "")
	if !errors.Is(err, store.ErrDenied) || strings.Contains(err.Error(), "s3:GetObject") ||
		!strings.Contains(err.Error(), "AWS_ACCESS_KEY_ID") {
		t.Error(err)
	}
}
