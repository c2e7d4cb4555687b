package store

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

// S3File is the name of the file, in AWS shared-credentials form, that a box reads S3 with.
const S3File = "s3"

const (
	metadataTimeout = 5 * time.Second // for a request to the metadata of an instance or a container
	anonymousTime   = time.Minute     // after which whoever has found no credentials looks again
)

// A credentialsError says why the credentials that were chosen can't be had. It does not wrap its cause: a missing
// file is no missing object.
type credentialsError struct {
	source string
	cause  error
	kind   error // ErrDenied or ErrTransient
}

func (e credentialsError) Is(target error) bool { return target == e.kind }

func (e credentialsError) Error() string {
	return fmt.Sprintf("getting the S3 credentials of %s: %s", e.source, line(e.cause.Error()))
}

// A source is where credentials come from.
type source struct {
	credentials.Provider
	name   string
	remote bool // it is a service, whose failure may pass
}

// s3Credentials is the provider of a store's credentials. It chooses the first source that is set up, and stays with
// it. minio-go's own chain takes the next one whenever one fails, and so acts as somebody else without a word.
//
// minio-go calls the methods of a Provider one at a time.
type s3Credentials struct {
	identity Identity
	choice   atomic.Pointer[choice]
}

// A choice is a source, or why there is none.
type choice struct {
	*source
	anonymous error
	at        time.Time
}

// current returns the name of the source in use, or why requests go unsigned.
func (c *s3Credentials) current() (source string, anonymous error) {
	chosen := c.choice.Load()
	switch {
	case chosen == nil:
		return "", nil
	case chosen.source == nil:
		return "", chosen.anonymous
	}
	return chosen.name, nil
}

func (c *s3Credentials) IsExpired() bool {
	chosen := c.choice.Load()
	switch {
	case chosen == nil:
		return true
	case chosen.source == nil:
		return time.Since(chosen.at) > anonymousTime
	}
	return chosen.IsExpired()
}

func (c *s3Credentials) Retrieve() (credentials.Value, error) { return c.RetrieveWithCredContext(nil) }

func (c *s3Credentials) RetrieveWithCredContext(cc *credentials.CredContext) (credentials.Value, error) {
	if chosen := c.choice.Load(); chosen != nil && chosen.source != nil {
		return chosen.retrieve(cc)
	}
	for _, find := range []func() (*source, error){environmentKeys, c.boxIdentity, sharedProfile, workloadRole} {
		found, err := find()
		if err != nil {
			return credentials.Value{}, err
		}
		if found != nil {
			c.choice.Store(&choice{source: found})
			return found.retrieve(cc)
		}
	}
	return c.instanceRole(cc)
}

func (s *source) retrieve(cc *credentials.CredContext) (credentials.Value, error) {
	value, err := s.RetrieveWithCredContext(cc)
	if err == nil && (value.AccessKeyID == "" || value.SecretAccessKey == "") {
		err = errors.New("the access key or its secret is missing")
	}
	if err == nil && strings.ContainsAny(value.AccessKeyID+value.SecretAccessKey+value.SessionToken, "\r\n") {
		err = errors.New("one of them has a line end in it, as a file from Windows leaves")
	}
	switch {
	case err == nil:
		return value, nil
	case s.remote && !errors.As(err, new(*fs.PathError)):
		return credentials.Value{}, credentialsError{s.name, err, ErrTransient}
	}
	return credentials.Value{}, credentialsError{s.name, err, ErrDenied}
}

// HasEnvironmentKeys reports whether the environment has S3 credentials, or a part of them.
func HasEnvironmentKeys() bool {
	found, _ := environmentKeys()
	return found != nil
}

// ClearEnvironmentKeys removes the variables that count above the S3File of an identity.
func ClearEnvironmentKeys() {
	for _, name := range []string{"AWS_ACCESS_KEY_ID", "AWS_ACCESS_KEY", "AWS_SECRET_ACCESS_KEY", "AWS_SECRET_KEY",
		"AWS_PROFILE"} {
		_ = os.Unsetenv(name) // it fails on no Unix
	}
}

func environmentKeys() (*source, error) {
	keys := &credentials.EnvAWS{}
	if value, _ := keys.Retrieve(); value.AccessKeyID == "" && value.SecretAccessKey == "" { // it never fails
		return nil, nil
	}
	return &source{Provider: keys, name: "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"}, nil
}

func (c *s3Credentials) boxIdentity() (*source, error) {
	file := c.identity(S3File)
	if _, err := os.Lstat(file); file == "" || errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	own := newProfile(file)
	return &source{Provider: own, name: fmt.Sprintf("profile %q in %q", own.Profile, origin(file))}, nil
}

// workloadRole is the role that Kubernetes or ECS gives to a container.
func workloadRole() (*source, error) {
	const webIdentity = "AWS_WEB_IDENTITY_TOKEN_FILE"
	if os.Getenv(webIdentity) != "" { // STS is on the internet, so it is asked the way the store is
		return &source{Provider: &credentials.IAM{}, name: webIdentity, remote: true}, nil
	}
	for _, variable := range []string{"AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "AWS_CONTAINER_CREDENTIALS_FULL_URI"} {
		if os.Getenv(variable) != "" {
			return &source{Provider: &credentials.IAM{Client: new(metadataTransport).client()}, name: variable, remote: true},
				nil
		}
	}
	return nil, nil
}

// instanceRole asks the instance's metadata. Only that tells whether there is a role: most machines have no such
// service, or one of another cloud. Without a role, requests go unsigned, which is enough to read a public bucket.
func (c *s3Credentials) instanceRole(cc *credentials.CredContext) (credentials.Value, error) {
	why := "AWS_EC2_METADATA_DISABLED is set"
	if !strings.EqualFold(os.Getenv("AWS_EC2_METADATA_DISABLED"), "true") {
		transport := new(metadataTransport)
		endpoint := cmp.Or(os.Getenv("AWS_EC2_METADATA_SERVICE_ENDPOINT"), credentials.DefaultIAMRoleEndpoint)
		role := &source{name: "the instance's role", remote: true,
			Provider: &credentials.IAM{Client: transport.client(), Endpoint: strings.TrimSuffix(endpoint, "/")}}
		value, err := role.retrieve(cc)
		var failure credentialsError
		if !errors.As(err, &failure) || transport.roleNamed.Load() {
			c.choice.Store(&choice{source: role})
			return value, err
		}
		why = fmt.Sprintf("the instance's metadata names no role (%s)", line(failure.cause.Error()))
	}
	c.choice.Store(&choice{at: time.Now(), anonymous: fmt.Errorf("none in the environment or in a file, and %s", why)})
	return credentials.Value{SignerType: credentials.SignatureAnonymous}, nil
}

// metadataTransport asks a service on this machine's own link. It uses no proxy, which would see the credentials, or
// answer with those of its own instance.
type metadataTransport struct {
	direct    http.Transport
	roleNamed atomic.Bool // the credentials of a role were asked for, so there is one
}

func (t *metadataTransport) client() *http.Client {
	t.direct.DisableKeepAlives = true // it is asked once in hours
	return &http.Client{Transport: t, Timeout: metadataTimeout}
}

func (t *metadataTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if role, ok := strings.CutPrefix(r.URL.Path, credentials.DefaultIAMSecurityCredsPath); ok && role != "" {
		t.roleNamed.Store(true)
	}
	return t.direct.RoundTrip(r)
}
