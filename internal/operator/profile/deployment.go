package profile

import (
	"sluice/internal/contract"
	"sluice/internal/operator/userfile"
	"sluice/internal/outcome"
	"sluice/internal/plaintext"
)

// ReadDeployment reads a deployment file.
func ReadDeployment(path string) (contract.Deployment, error) {
	data, err := userfile.Read(path, contract.MaxEnvelope,
		"'sluice init -o FILE' writes the deployment file: get it from whoever did that")
	if err != nil {
		return contract.Deployment{}, err
	}
	return DecodeDeployment(path, data)
}

// DecodeDeployment reads a deployment file that has come from somewhere.
func DecodeDeployment(name string, data []byte) (contract.Deployment, error) {
	data = plaintext.Clean(data)
	d, err := contract.Spoken.DecodeDeployment(data)
	if err != nil {
		return d, &outcome.ConfigError{Err: &BadDeployment{data, contract.In(name, err)}}
	}
	return d, nil
}

// A BadDeployment is a file that was given as a deployment file, and does not decode as one.
type BadDeployment struct {
	Data []byte // it may have come from standard input, which nobody can read twice
	Err  error
}

func (e *BadDeployment) Error() string {
	return e.Err.Error() + ". Is it the deployment file, which 'sluice init' wrote?"
}

func (e *BadDeployment) Unwrap() error { return e.Err }
