package store

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"

	"sluice/internal/contract"
)

// processTime is how long a credential_process may take. It may wait for a person to unlock a vault.
const processTime = 2 * time.Minute

// runCredentialProcess gets credentials from a command line, as "Process credential provider" of AWS's SDK reference
// describes it. minio-go splits the line at every blank, also within quotes, and refuses one without arguments.
func runCredentialProcess(commandLine string) (credentials.Value, error) {
	ctx, cancel := context.WithTimeout(context.Background(), processTime)
	defer cancel()
	command := exec.CommandContext(ctx, "/bin/sh", "-c", commandLine)
	command.WaitDelay = time.Second
	out, err := command.Output()
	if exit, failed := errors.AsType[*exec.ExitError](err); failed {
		err = fmt.Errorf("%w: %s", err, exit.Stderr)
	}
	if err != nil {
		return credentials.Value{}, fmt.Errorf("credential_process: %w", err)
	}
	var answer struct {
		AccessKeyID, SecretAccessKey, SessionToken string
		Expiration                                 time.Time
	}
	if contract.DecodeLenient(out, &answer) != nil { // whose error may quote the secret
		return credentials.Value{}, errors.New("credential_process prints no JSON with AccessKeyId and SecretAccessKey")
	}
	return credentials.Value{AccessKeyID: answer.AccessKeyID, SecretAccessKey: answer.SecretAccessKey,
		SessionToken: answer.SessionToken, Expiration: answer.Expiration, SignerType: credentials.SignatureV4}, nil
}
