package authority

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"sluice/internal/durable"
	"sluice/internal/operator/profile"
	"sluice/internal/operator/userfile"
	"sluice/internal/outcome"
)

// Names of the files that a door gets.
const (
	DoorCertificate = "door.crt" // its own, and then the authority's: a box finds there the one that it has pinned
	DoorKey         = "door.key"
)

// A Request is for the certificate of a door.
type Request struct {
	Home   *profile.Home
	Host   Host
	Folder string // for DoorCertificate and DoorKey
}

// Check returns why the request can't be granted after Make. It writes nothing.
func (r Request) Check() error {
	a, err := open(r.Home)
	if err != nil {
		return err
	}
	if used, _ := hostOf(r.Home.Deployment.Store); a == nil && used == r.Host {
		return outcome.Config("boxes use a door at %s already, and would not trust an authority that is made now. Copy %s "+
			"into %q from %s. If there is no such key, and you will enroll all boxes again, make one: sluice keygen -o %s",
			r.Host, KeyFile, r.Home.Dir, whereTheKeyIs, strings.TrimSuffix(r.Home.Path(KeyFile), ".key"))
	}
	if _, err := readHosts(r.Home); err != nil {
		return err
	}
	return r.checkFolder(a)
}

// checkFolder returns an error if the folder has a certificate or a key that a is not the source of. a may be nil.
func (r Request) checkFolder(a *authority) error {
	if info, err := os.Stat(r.Folder); err == nil && !info.IsDir() {
		return outcome.Config("%q is no folder: name one for %s and %s", r.Folder, DoorCertificate, DoorKey)
	}
	there, err := readCertificate(filepath.Join(r.Folder, DoorCertificate))
	if err == nil && a != nil && there.CheckSignatureFrom(a.certificate) == nil {
		return nil
	}
	for _, name := range []string{DoorCertificate, DoorKey} {
		if file := filepath.Join(r.Folder, name); userfile.Exists(file) {
			return outcome.Config("%q is not from this deployment's authority, and boxes may rely on it. To keep it, name "+
				"the door with -box-store in the place of -door. To replace it, move %s and %s away first", file,
				DoorCertificate, DoorKey)
		}
	}
	return nil
}

// Issue writes a certificate and a fresh key into the folder, unless those that are there will do. If it is
// interrupted, run it again.
//
// The certificate also names the hosts that the home has issued for before: boxes may still know the door by those.
func (r Request) Issue(ctx context.Context) error {
	if err := Make(ctx, r.Home); err != nil {
		return err
	}
	release, err := r.Home.Lock(ctx) // also for the folder: the certificate of one run must not get the key of another
	if err != nil {
		return err
	}
	defer release()
	a, err := open(r.Home)
	if err != nil {
		return err
	}
	if err := r.checkFolder(a); err != nil {
		return err
	}
	hosts, err := rememberHost(r.Home, r.Host)
	if err != nil || r.hasPairFor(hosts) {
		return err
	}
	return r.writePair(a, slices.Compact(slices.Sorted(slices.Values(append(hosts, r.hostsThere()...)))))
}

// hostsThere returns the hosts of the certificate in the folder. Another home with the same key may have issued it.
func (r Request) hostsThere() (hosts []Host) {
	there, err := readCertificate(filepath.Join(r.Folder, DoorCertificate))
	if err != nil {
		return nil
	}
	for _, name := range there.DNSNames {
		hosts = append(hosts, Host(name))
	}
	for _, address := range there.IPAddresses {
		hosts = append(hosts, Host(address.String()))
	}
	return hosts
}

// hasPairFor reports whether the folder has a certificate for all hosts, with its chain and its key.
func (r Request) hasPairFor(hosts []Host) bool {
	chain, _ := durable.ReadFile(filepath.Join(r.Folder, DoorCertificate), maxPEM)
	key, _ := durable.ReadFile(filepath.Join(r.Folder, DoorKey), maxPEM)
	pair, err := tls.X509KeyPair(chain, key)
	return err == nil && len(pair.Certificate) > 1 && !slices.ContainsFunc(hosts, func(host Host) bool {
		return pair.Leaf.VerifyHostname(string(host)) != nil
	})
}

func (r Request) writePair(a *authority, hosts []Host) error {
	chain, key, err := a.issue(hosts)
	if err != nil {
		return err
	}
	if err := userfile.Disk.Mkdir(r.Folder, 0o700); err != nil {
		return err
	}
	// The certificate first: it shows the next run whose files these are. A key alone is somebody else's.
	if err := userfile.Disk.WriteFile(filepath.Join(r.Folder, DoorCertificate), chain, 0o644); err != nil {
		return err
	}
	return userfile.Disk.WriteFile(filepath.Join(r.Folder, DoorKey), key, 0o600)
}

// issue returns a server's certificate followed by the authority's, and its key, as PEM.
func (a *authority) issue(hosts []Host) (chain, key []byte, _ error) {
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader) // which every proxy that ends TLS can use
	if err != nil {
		return nil, nil, err
	}
	template := &x509.Certificate{ // without a serial number, it gets a random one
		Subject:               pkix.Name{CommonName: "Sluice door"},
		NotBefore:             notBefore,
		NotAfter:              notAfter,
		KeyUsage:              x509.KeyUsageDigitalSignature,
		ExtKeyUsage:           []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
		BasicConstraintsValid: true,
	}
	for _, host := range hosts {
		if address := net.ParseIP(string(host)); address != nil {
			template.IPAddresses = append(template.IPAddresses, address)
		} else {
			template.DNSNames = append(template.DNSNames, string(host))
		}
	}
	der, err := x509.CreateCertificate(rand.Reader, template, a.certificate, private.Public(), a.key)
	if err != nil {
		return nil, nil, err
	}
	pkcs8, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		return nil, nil, err
	}
	chain = slices.Concat(encode(der), encode(a.certificate.Raw))
	return chain, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: pkcs8}), nil
}
