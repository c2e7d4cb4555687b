package main

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"math/big"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"sluice/internal/contract"
	"sluice/internal/store"
	"sluice/internal/token"
	"sluice/test/box"
	"sluice/test/debian"
)

const (
	waiting   = 10_000          // boxes at the door
	openFiles = waiting + 1_000 // that a process must be able to have
)

const doorMethod = `
The clients are connections of one process, over loopback, on the same processors as the server. They are not boxes. At
the door they wait for a promote. nginx is stopped while they ask for a file of the same size, and is timed from when
it continues. A run ends when the last client has something to read. KiB are one reading: how much the server's
resident memory has grown, without the kernel's buffers.

The door reads the store every 100 ms, and its time includes that wait. For each request that waits, Go's HTTP server
keeps two goroutines and its buffers, beside those of TLS. nginx needs neither.`

// door measures how long it takes until the last of many boxes that wait at a door hears of a promote. The peer answers
// as many requests for a file of the same size. They lie there when it wakes up: so its clients cost nothing, either.
func door(ctx context.Context, b bench, t *table) (err error) {
	t.title = fmt.Sprintf("%d clients over TLS get the same small answer", waiting)
	t.head = []string{"", "median ms until the last has it", "worst run", "ms that the server works",
		"and the clients", "KiB a client"}
	var limit unix.Rlimit // Go has raised the soft one
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &limit); err != nil {
		return err
	}
	if limit.Max < openFiles {
		if err := unix.Setrlimit(unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: openFiles, Max: openFiles}); err != nil {
			return fmt.Errorf("a process needs %d open files: %w", openFiles, err)
		}
	}
	g, err := newGate(ctx, waiting)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, g.remove()) }()
	return errors.Join(g.crowded(ctx, b, t), g.nginx(ctx, b, t))
}

// A gate is a folder with what servers need: a certificate, and a store with tokens.
type gate struct {
	dir    string
	store  store.Store
	tokens []string
}

func newGate(ctx context.Context, boxes int) (*gate, error) {
	dir, err := os.MkdirTemp("", "sluice-door-")
	if err != nil {
		return nil, err
	}
	g := &gate{dir: dir}
	if err := errors.Join(g.certify(), g.fill(ctx, boxes)); err != nil {
		return nil, errors.Join(err, g.remove())
	}
	return g, nil
}

func (g *gate) remove() error { return os.RemoveAll(g.dir) }

func (g *gate) at(name string) string { return filepath.Join(g.dir, name) }

// certify makes a certificate that signs itself. The clients don't look at it.
func (g *gate) certify() error {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	c := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(24 * time.Hour),
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}
	cert, err := x509.CreateCertificate(rand.Reader, c, c, &key.PublicKey, key)
	if err != nil {
		return err
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	return errors.Join(err,
		os.WriteFile(g.at("crt"), pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}), 0o600),
		os.WriteFile(g.at("key"), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}), 0o600))
}

// fill makes the store, with a token for each box.
func (g *gate) fill(ctx context.Context, boxes int) (err error) {
	if err := os.Mkdir(g.at("store"), 0o755); err != nil {
		return err
	}
	if g.store, err = store.Open("file://" + g.at("store")); err != nil {
		return err
	}
	all := contract.Tokens{Schema: contract.One, Tokens: map[contract.Digest]contract.Token{}}
	for i := range boxes {
		raw := make([]byte, token.Size)
		_, _ = rand.Read(raw)
		g.tokens = append(g.tokens, base64.RawURLEncoding.EncodeToString(raw))
		all.Tokens[token.Hash(g.tokens[i])] = contract.Token{Label: label(i), At: contract.At(time.Now())}
	}
	_, err = store.PutBytes(ctx, g.store, token.Key, all.Encode(), store.Condition{})
	return errors.Join(err, g.ring(ctx))
}

// ring does what tells boxes of a promote.
func (g *gate) ring(ctx context.Context) error {
	_, err := store.PutBytes(ctx, g.store, contract.SerialKey, []byte(time.Now().Format(time.RFC3339Nano)),
		store.Condition{})
	return err
}

// door starts a door. It also returns the address of its metrics.
func (g *gate) door(ctx context.Context, b bench) (s *server, health string, err error) {
	if health, err = free(); err != nil {
		return nil, "", err
	}
	s, err = g.serve(ctx, func(address string) []string {
		return []string{filepath.Join(b.bin, "sluice-door"), "-store", g.store.String(), "-listen", address, "-health",
			health, "-cert", g.at("crt"), "-tls-key", g.at("key")}
	})
	return s, health, err
}

// crowded measures a door.
func (g *gate) crowded(ctx context.Context, b bench, t *table) error {
	s, health, err := g.door(ctx, b)
	if err != nil {
		return err
	}
	defer s.stop()
	all := fmt.Sprintf("\nsluice_door_waiting %d\n", waiting)
	return s.measure(ctx, b, t, "the door", func(i int) string {
		return "GET /" + contract.SerialKey + " HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer " + g.tokens[i] + "\r\n\r\n"
	}, func(c *crowd) error {
		o, err := g.store.Get(ctx, contract.SerialKey, contract.MaxSerial, "")
		if err != nil {
			return err
		}
		if err := c.ask(func(i int) string {
			return "GET /" + contract.SerialKey + "?wait=60s HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer " + g.tokens[i] +
				"\r\nIf-None-Match: \"" + strings.Trim(o.ETag, `"`) + "\"\r\n\r\n"
		}); err != nil {
			return err
		}
		return box.Until(ctx, "all boxes to wait", patience, func() (bool, error) {
			a, err := http.Get("http://" + health + "/metrics")
			if err != nil {
				return false, err
			}
			defer a.Body.Close()
			text, err := io.ReadAll(a.Body)
			return strings.Contains(string(text), all), err
		})
	}, func() error { return g.ring(ctx) })
}

func (g *gate) nginx(ctx context.Context, b bench, t *table) error {
	program, env, err := g.unpack(ctx)
	if err != nil {
		return err
	}
	s, err := g.serve(ctx, func(address string) []string {
		conf := fmt.Sprintf(`daemon off; user root; pid %[1]s/pid; error_log %[1]s/error.log;
			worker_processes auto; worker_rlimit_nofile %[2]d; events { worker_connections %[2]d; }
			http {
				access_log %[1]s/access.log; keepalive_timeout 10m; keepalive_requests 1000000;
				client_body_temp_path %[1]s/b; proxy_temp_path %[1]s/p; fastcgi_temp_path %[1]s/f; uwsgi_temp_path %[1]s/u;
				scgi_temp_path %[1]s/s;
				server {
					listen %[3]s ssl reuseport; ssl_protocols TLSv1.3; ssl_certificate %[1]s/crt; ssl_certificate_key %[1]s/key;
					root %[1]s/store;
				}
			}`, g.dir, openFiles, address)
		err = os.WriteFile(g.at("nginx.conf"), []byte(conf), 0o644)
		return []string{"env", env, program, "-p", g.dir, "-c", g.at("nginx.conf"), "-e", g.at("error.log")}
	})
	if err != nil {
		return err
	}
	defer s.stop()
	request := func(int) string { return "GET /" + contract.SerialKey + " HTTP/1.1\r\nHost: x\r\n\r\n" }
	return s.measure(ctx, b, t, "nginx", request, func(c *crowd) error {
		return errors.Join(s.signal(syscall.SIGSTOP), c.ask(request))
	}, func() error { return s.signal(syscall.SIGCONT) })
}

// unpack unpacks Debian's nginx, with the libraries that this machine lacks.
func (g *gate) unpack(ctx context.Context) (program, env string, err error) {
	out, err := exec.CommandContext(ctx, "test/run", "nginx").Output()
	if err != nil {
		return "", "", fmt.Errorf("getting nginx: %w", err)
	}
	env, err = debian.Unpack(ctx, strings.TrimSpace(string(out)), g.at("nginx"))
	return g.at("nginx/usr/sbin/nginx"), env, err
}

// free returns an address that nobody listens on.
func free() (string, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	return l.Addr().String(), l.Close()
}

// A server is a process, and those that it has started.
type server struct {
	*exec.Cmd
	address string
}

func (g *gate) serve(ctx context.Context, argv func(address string) []string) (*server, error) {
	address, err := free()
	if err != nil {
		return nil, err
	}
	all := argv(address)
	s := &server{exec.CommandContext(ctx, all[0], all[1:]...), address}
	log, err := os.Create(g.at("log"))
	if err != nil {
		return nil, err
	}
	defer log.Close()
	s.Stderr, s.SysProcAttr = log, &syscall.SysProcAttr{Setpgid: true}
	if err := s.Start(); err != nil {
		return nil, err
	}
	if err := box.Until(ctx, all[0]+" to listen", patience, func() (bool, error) {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			return false, err
		}
		return true, conn.Close()
	}); err != nil {
		s.stop()
		said, _ := os.ReadFile(g.at("log"))
		return nil, fmt.Errorf("%w: %s", err, said)
	}
	return s, nil
}

func (s *server) signal(sig syscall.Signal) error { return syscall.Kill(-s.Process.Pid, sig) }

// stop ends a server in its own way, so that it takes its children along.
func (s *server) stop() {
	late := time.AfterFunc(patience, func() { _ = s.signal(syscall.SIGKILL) })
	defer late.Stop()
	_, _ = s.signal(syscall.SIGTERM), s.signal(syscall.SIGCONT)
	_ = s.Wait()
}

// measure has a crowd make ready again and again, gives the sign at which the server answers, and adds what it took.
func (s *server) measure(ctx context.Context, b bench, t *table, name string, first func(int) string,
	ready func(*crowd) error, sign func() error) error {
	empty, err := usageOf(s.Process.Pid)
	if err != nil {
		return err
	}
	c, err := gather(s.address, waiting, first)
	if err != nil {
		return err
	}
	defer c.leave()
	var took, served, spent []time.Duration
	var full process
	for range b.rounds {
		if err := ready(c); err != nil {
			return err
		}
		before, err := usageOf(s.Process.Pid)
		own, oerr := usage("/proc/self")
		began := time.Now()
		if err := errors.Join(err, oerr, sign(), c.answered(ctx)); err != nil {
			return err
		}
		took = append(took, time.Since(began))
		after, err := usageOf(s.Process.Pid)
		owned, oerr := usage("/proc/self")
		if err := errors.Join(err, oerr, c.read()); err != nil {
			return err
		}
		served, spent, full = append(served, after.worked-before.worked), append(spent, owned.worked-own.worked), after
	}
	t.add(name, median(took).Milliseconds(), slices.Max(took).Milliseconds(), median(served).Milliseconds(),
		median(spent).Milliseconds(), (full.resident-empty.resident)/1024/waiting)
	return nil
}
