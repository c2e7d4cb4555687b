package bucket

import (
	"os"
	"strings"
)

// test/isolate takes the network from every test. A plain `go test` has no such wrapper. There, this keeps the tests of
// S3, which all import this package, from the credentials of whoever runs them, and from the machine's metadata.
func init() {
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "AWS_") {
			os.Unsetenv(name)
		}
	}
	os.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	os.Setenv("AWS_CONFIG_FILE", os.DevNull)
	os.Setenv("AWS_SHARED_CREDENTIALS_FILE", os.DevNull)
}
