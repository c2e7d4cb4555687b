package store

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
	"gopkg.in/ini.v1"

	"sluice/internal/durable"
	"sluice/internal/plaintext"
)

// credentialKeys are the settings by which a profile says who it is.
var credentialKeys = []string{"aws_access_key_id", "aws_secret_access_key", "credential_process", "role_arn",
	"web_identity_token_file", "login_session", "sso_session", "sso_start_url", "sso_account_id", "sso_role_name"}

// A profile is one of AWS's shared files. minio-go gets its credentials; this adds the checks that it lacks.
type profile struct {
	credentials.FileAWSCredentials
	files []string // that minio-go reads, and that may exist

	processValue *credentials.Value // the last answer of its credential_process, if it has one
}

// newProfile returns the profile that AWS_PROFILE names, or the default one: of a file, or with "" of the user's.
func newProfile(file string) *profile {
	p := &profile{files: []string{file}}
	p.Filename = file
	p.Profile = cmp.Or(os.Getenv("AWS_PROFILE"), "default")
	if file == "" {
		p.files = sharedFiles()
	}
	return p
}

func sharedFiles() []string {
	var config, keys string
	if home, err := os.UserHomeDir(); err == nil {
		folder := filepath.Join(home, ".aws")
		if _, err := os.Lstat(folder); err == nil { // the sandbox of a service may deny it the whole home
			config = filepath.Join(folder, "config")
			keys = filepath.Join(folder, "credentials")
		}
	}
	files := []string{cmp.Or(os.Getenv("AWS_CONFIG_FILE"), config), cmp.Or(os.Getenv("AWS_SHARED_CREDENTIALS_FILE"), keys)}
	return slices.DeleteFunc(files, func(file string) bool { return file == "" })
}

// sharedProfile is the user's profile. A default one that says nothing of credentials, but only a region, is none.
func sharedProfile() (*source, error) {
	p := newProfile("")
	found := &source{Provider: p, name: fmt.Sprintf("profile %q", p.Profile)}
	settings, err := p.settings()
	if err != nil {
		return nil, credentialsError{found.name, err, ErrDenied}
	}
	if len(settings) > 0 || os.Getenv("AWS_PROFILE") != "" {
		return found, nil
	}
	if file := os.Getenv("AWS_SHARED_CREDENTIALS_FILE"); file != "" {
		if _, err := os.Stat(file); err != nil {
			return nil, credentialsError{"AWS_SHARED_CREDENTIALS_FILE", err, ErrDenied}
		}
	}
	return nil, nil
}

// maxProfiles is how many bytes a file of profiles may have: thousands of accounts fit.
const maxProfiles = 4 << 20

// settings returns the values of credentialKeys that the profile has.
func (p *profile) settings() (map[string]string, error) {
	found := map[string]string{}
	for _, file := range p.files {
		text, err := durable.ReadNamed(file, maxProfiles)
		if errors.Is(err, fs.ErrNotExist) && file != p.Filename {
			continue
		}
		if err != nil {
			return nil, err
		}
		// minio-go reads the file by its name, so it can't be cleaned here.
		if plaintext.IsUTF16(text) || bytes.Contains(text, []byte("\r")) && !bytes.Contains(text, []byte("\n")) {
			return nil, fmt.Errorf("%q is UTF-16, or its lines end in CR alone: save it as UTF-8, with LF or CRLF", origin(file))
		}
		parsed, err := ini.LoadSources(
			ini.LoadOptions{InsensitiveKeys: true, PreserveSurroundedQuote: true, SpaceBeforeInlineComment: true}, text)
		if err != nil { // which quotes the line, with its secret
			return nil, fmt.Errorf("%q has a line that is neither [profile] nor name = value: %s", origin(file), p.form())
		}
		if parsed.Section(ini.DefaultSection).HasKey("aws_access_key_id") {
			return nil, fmt.Errorf("%q has keys before its first [profile]: %s", origin(file), p.form())
		}
		for _, key := range credentialKeys {
			for _, name := range []string{"profile " + p.Profile, p.Profile} {
				if section := parsed.Section(name); section.HasKey(key) {
					found[key] = section.Key(key).Value()
				}
			}
		}
	}
	return found, nil
}

// form says what a file must have.
func (p *profile) form() string {
	return fmt.Sprintf("it takes the three lines [%s], aws_access_key_id = … and aws_secret_access_key = …", p.Profile)
}

func (p *profile) IsExpired() bool {
	if p.processValue == nil {
		return p.FileAWSCredentials.IsExpired()
	}
	end := p.processValue.Expiration
	return !end.IsZero() && time.Until(end) < time.Minute
}

func (p *profile) RetrieveWithCredContext(cc *credentials.CredContext) (credentials.Value, error) {
	settings, err := p.settings()
	if err != nil {
		return credentials.Value{}, err
	}
	if len(settings) == 0 {
		return credentials.Value{}, fmt.Errorf("there is no such profile with credentials: %s", p.form())
	}
	// minio-go passes over these, and would sign with other keys of the profile.
	for _, key := range []string{"role_arn", "login_session"} {
		if _, there := settings[key]; there {
			return credentials.Value{}, fmt.Errorf("%s is not supported: use another profile with 'credential_process = "+
				"aws configure export-credentials --profile %s'", key, p.Profile)
		}
	}
	p.processValue = nil
	if command := settings["credential_process"]; command != "" && settings["aws_access_key_id"] == "" &&
		settings["sso_role_name"] == "" {
		value, err := runCredentialProcess(command)
		if err == nil {
			p.processValue = &value
		}
		return value, err
	}
	value, err := p.FileAWSCredentials.RetrieveWithCredContext(cc)
	if err == nil && value.AccessKeyID == "" { // minio-go knows the names only in lower case
		err = errors.New(p.form())
	}
	return value, err
}
