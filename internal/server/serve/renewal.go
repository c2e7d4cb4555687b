package serve

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"sluice/internal/durable"
	"sluice/internal/outcome"
)

// systemd copies a credential once, when the service starts, and the server may not read the original. So another
// service hands a renewed certificate over, in one file with its key: one rename then replaces both.

// WithRenewals makes a configuration prefer the certificate and key in a file, whenever that has a renewal of the
// certificate in use. The file need not be there.
func WithRenewals(config *tls.Config, file string, log *slog.Logger) {
	r := &renewals{file: file, log: log, original: config.GetCertificate}
	newest := &Reloaded[*tls.Certificate]{File: file, Log: log, Read: r.read}
	config.GetCertificate = func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
		original, err := r.original(hello)
		if renewed, _ := newest.Get(); renewed != nil && err == nil && renewed.Leaf.NotAfter.After(original.Leaf.NotAfter) {
			return renewed, nil
		}
		return original, err
	}
}

type renewals struct {
	file     string
	log      *slog.Logger
	original func(*tls.ClientHelloInfo) (*tls.Certificate, error)
	taken    *tls.Certificate // nil: none yet
}

// read returns the newest renewal so far. A file that is refused is no error, or each handshake would read it again.
func (r *renewals) read() (*tls.Certificate, error) {
	offered, err := readKeyPair(r.file, r.file)
	if errors.Is(err, fs.ErrNotExist) {
		return r.taken, nil
	}
	if err == nil {
		err = r.consider(&offered)
	}
	if err != nil {
		r.log.Warn(fmt.Sprintf("the renewed certificate in %q: %s, ignoring", r.file, err))
	}
	return r.taken, nil
}

// consider takes a certificate, or returns why not.
func (r *renewals) consider(offered *tls.Certificate) error {
	inUse, err := r.original(nil)
	if err != nil {
		return err
	}
	if r.taken != nil && r.taken.Leaf.NotAfter.After(inUse.Leaf.NotAfter) {
		inUse = r.taken
	}
	switch {
	case offered.Leaf.Equal(inUse.Leaf):
		if inUse == r.taken { // its chain may have been half written
			r.taken = offered
		}
		return nil
	case !offered.Leaf.NotAfter.After(inUse.Leaf.NotAfter):
		return errors.New("it ends no later than the one in use, so only a restart takes it")
	case time.Now().Before(offered.Leaf.NotBefore):
		return errors.New("it is not valid yet")
	case !shareName(offered.Leaf, inUse.Leaf):
		return errors.New("it is for other hosts than the one in use, so only a restart takes it")
	}
	r.taken = offered
	r.log.Info("the certificate is renewed", "until", offered.Leaf.NotAfter)
	return nil
}

func shareName(a, b *x509.Certificate) bool {
	return slices.ContainsFunc(a.DNSNames, func(name string) bool { return slices.Contains(b.DNSNames, name) }) ||
		slices.ContainsFunc(a.IPAddresses, func(ip net.IP) bool { return slices.ContainsFunc(b.IPAddresses, ip.Equal) })
}

// HandOver writes the certificate and its key into a file for WithRenewals, for the owner of its folder alone.
//
// Root becomes that user for good, once it has read both. So a server that was taken over gains nothing by a link in
// its folder.
func (o *Options) HandOver(file string) error {
	if o.Cert == "" || o.Key == "" {
		return errNoCertificate
	}
	cert, certErr := durable.ReadNamed(o.Cert, MaxPEM)
	key, keyErr := durable.ReadNamed(o.Key, MaxPEM)
	folder, folderErr := os.Stat(filepath.Dir(file))
	if err := errors.Join(certErr, keyErr, folderErr); err != nil {
		return outcome.Config("handing over the certificate: %w", err)
	}
	if err := becomeOwner(folder); err != nil {
		return fmt.Errorf("becoming the owner of %q: %w", filepath.Dir(file), err)
	}
	if _, err := tls.X509KeyPair(cert, key); err != nil {
		return outcome.Config("the certificate and its key are no pair, so the server keeps those that it has: %w", err)
	}
	return (&durable.Disk{}).WriteFile(file, slices.Concat(cert, []byte("\n"), key), 0o600)
}

func becomeOwner(folder fs.FileInfo) error {
	owner := folder.Sys().(*syscall.Stat_t)
	if int(owner.Uid) == os.Geteuid() {
		return nil
	}
	if err := errors.Join(syscall.Setgroups(nil), syscall.Setgid(int(owner.Gid))); err != nil {
		return err
	}
	return syscall.Setuid(int(owner.Uid))
}
