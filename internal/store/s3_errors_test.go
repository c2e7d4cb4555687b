package store_test

import (
	"errors"
	"strings"
	"testing"

	"sluice/internal/store"
	"sluice/test/bucket"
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
	for says, err := range map[string]error{
		"need s3:GetObject on arn:aws:s3:::fleet/shop/status/a":     forbidden,
		"does not exist, s3:ListBucket on arn:aws:s3:::fleet":       missing,
		"need s3:PutObject on arn:aws:s3:::fleet/shop/control/a":    written,
		"need s3:DeleteObject on arn:aws:s3:::fleet/shop/control/a": s.Delete(t.Context(), "control/a"),
		"need s3:ListBucket on arn:aws:s3:::fleet":                  listed,
	} {
		if !errors.Is(err, store.ErrDenied) || !strings.Contains(err.Error(), says) {
			t.Errorf("got %v, want %q", err, says)
		}
	}

	// No right helps against a wrong secret.
	t.Setenv("AWS_SECRET_ACCESS_KEY", "mistyped")
	_, err := openS3(t, server.Address, "/shop").Get(t.Context(), "control/a", 10, "")
	if !errors.Is(err, store.ErrDenied) || strings.Contains(err.Error(), "s3:GetObject") ||
		!strings.Contains(err.Error(), "those of AWS_ACCESS_KEY_ID") {
		t.Error(err)
	}
}
