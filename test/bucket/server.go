package bucket

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"sluice/test/suite"
)

// Owner is the user who may do everything on a Server.
const Owner = "operator"

// Secret returns the secret key of a user, whose access key is the name.
func Secret(user string) string { return user + "-secret" }

// URL returns the store that is a bucket, or a prefix in it, at an address.
func URL(path, address string) string {
	return fmt.Sprintf("s3://%s?region=%s&endpoint=http://%s", path, region, address)
}

const (
	region    = "us-east-1"
	startTime = 5 * time.Minute // that a server may take on a very busy machine
)

// A Server is a real S3 server: versitygw.
type Server struct{ Address string }

// Serve serves each folder in dir as a bucket, until the test ends. users may do only what Allow allows.
func Serve(t testing.TB, dir string, users ...string) Server {
	t.Helper()
	program := os.Getenv("VERSITYGW")
	if program == "" {
		t.Skip("VERSITYGW does not name the S3 server: `make test` builds it")
	}
	accounts := map[string]any{}
	for _, user := range users {
		accounts[user] = map[string]string{"access": user, "secret": Secret(user), "role": "user"}
	}
	iam := t.TempDir()
	must(t, os.WriteFile(filepath.Join(iam, "users.json"), encode(t, map[string]any{"accessAccounts": accounts}), 0o600))
	address := suite.Address(t)
	server := exec.Command(program, "--access", Owner, "--secret", Secret(Owner), "--iam-dir", iam, "--port", address,
		"--quiet", "posix", dir)
	must(t, server.Start())
	t.Cleanup(func() { _ = server.Process.Kill(); _ = server.Wait() })
	for end := time.Now().Add(startTime); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
		if conn, err := net.Dial("tcp", address); err == nil {
			conn.Close()
			return Server{address}
		}
	}
	t.Fatal("the S3 server does not start")
	return Server{}
}

// Make makes an empty bucket.
func (s Server) Make(t testing.TB, bucket string) {
	t.Helper()
	must(t, s.client(t).MakeBucket(t.Context(), bucket, minio.MakeBucketOptions{Region: region}))
}

// Allow has the server enforce a policy for each user, in place of those that the bucket had.
func (s Server) Allow(t testing.TB, bucket string, policies map[string]string) {
	t.Helper()
	type document struct {
		Version   string
		Statement []map[string]any
	}
	// A user's policy is a bucket's, but for the principal.
	var whole document
	for user, text := range policies {
		var own document
		must(t, json.Unmarshal([]byte(text), &own))
		whole.Version = own.Version
		for _, statement := range own.Statement {
			statement["Principal"] = map[string]string{"AWS": user}
			whole.Statement = append(whole.Statement, statement)
		}
	}
	must(t, s.client(t).SetBucketPolicy(t.Context(), bucket, string(encode(t, whole))))
}

func (s Server) client(t testing.TB) *minio.Client {
	t.Helper()
	client, err := minio.New(s.Address, &minio.Options{Region: region,
		Creds: credentials.NewStaticV4(Owner, Secret(Owner), "")})
	must(t, err)
	return client
}

func encode(t testing.TB, value any) []byte {
	t.Helper()
	data, err := json.Marshal(value)
	must(t, err)
	return data
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
