package consoleapi

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/internal/proxy"
)

// Times of a client.
const (
	patience  = time.Minute // without an answer, until it gives up a job that runs
	tryAgain  = time.Second
	smallTime = 30 * time.Second // of one small request
	pollTime  = PollTime + 10*time.Second
	maxAnswer = 1 << 20 // bytes
)

// MaxInput is how many bytes somebody types or pipes in one request.
const MaxInput = 64 << 10

// A Client is somebody's way to a console.
type Client struct {
	URL   string // of a deployment there: https://console.example.com/shops
	Token string
	HTTP  http.Client
}

// NewClient returns a client. ca has the authorities that sign the console's certificate, in PEM; empty: those of this
// machine.
func NewClient(url, token string, ca []byte) (*Client, error) {
	c := &Client{URL: url, Token: token}
	config := &tls.Config{MinVersion: tls.VersionTLS13}
	if len(ca) > 0 {
		config.RootCAs = x509.NewCertPool()
		if !config.RootCAs.AppendCertsFromPEM(ca) {
			return nil, outcome.Config("the authority of %s holds no certificate", url)
		}
	}
	c.HTTP.Transport = proxy.FromEnvironment().Transport(&http.Transport{TLSClientConfig: config,
		ExpectContinueTimeout: 2 * time.Second})
	return c, nil
}

func (c *Client) do(ctx context.Context, method, path string, body io.Reader, size int64) (*http.Response, error) {
	r, err := http.NewRequestWithContext(ctx, method, c.URL+path, body)
	if err != nil {
		return nil, err
	}
	r.ContentLength = size
	r.Header.Set("Authorization", "Bearer "+c.Token)
	if size > MaxInput { // so that a refusal comes before the body, and not instead of it as a lost connection
		r.Header.Set("Expect", "100-continue")
	}
	answer, err := c.HTTP.Do(r)
	var tried *url.Error
	if errors.As(err, &tried) { // which says what was asked for
		err = tried.Err
	}
	switch {
	case err != nil && errors.Is(ctx.Err(), context.Canceled):
		return nil, errStopped
	case err != nil:
		return nil, fmt.Errorf("%s does not answer: %w", c.URL, err)
	}
	return answer, nil
}

// errStopped is the answer to ^C while nothing is asked for that changes anything.
var errStopped = errors.New("stopped: nothing was changed")

// away reports whether an error is that of a console that did not answer.
func away(err error) bool {
	var refused *Refused
	return err != nil && !errors.As(err, &refused) && !errors.Is(err, errStopped)
}

// A Refused is what a console says instead of running a command.
type Refused struct {
	Answer
	HTTP int
}

func (r *Refused) Error() string { return r.Text }

// ask makes a small request, and reads the answer into a value.
func (c *Client) ask(ctx context.Context, method, path string, body io.Reader, size int64, into any) error {
	answer, err := c.do(ctx, method, path, body, size)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	data, err := io.ReadAll(io.LimitReader(answer.Body, maxAnswer))
	if err != nil {
		return fmt.Errorf("%s: %w", c.URL, err)
	}
	if answer.StatusCode >= http.StatusMultipleChoices {
		refused := &Refused{HTTP: answer.StatusCode}
		if contract.DecodeLenient(data, &refused.Answer) != nil || refused.Text == "" {
			refused.Answer = Answer{Status: outcome.ExitFailed, Text: fmt.Sprintf("%s answers %s: is there a console?", c.URL,
				answer.Status)}
		}
		return refused
	}
	if into == nil {
		return nil
	}
	return contract.DecodeLenient(data, into)
}

// Me returns who the console knows the caller as.
func (c *Client) Me(ctx context.Context) (who contract.Token, err error) {
	ctx, cancel := context.WithTimeout(ctx, smallTime)
	defer cancel()
	return who, c.ask(ctx, http.MethodGet, "/me", nil, 0, &who)
}

// Upload returns the argument that stands for an uploaded file.
func Upload(id, path string) string { return UploadPrefix + id + "/" + filepath.Base(path) }

// Upload brings a file to the console, and returns the argument that stands for it.
func (c *Client) Upload(ctx context.Context, path string, progress func(n, total int64)) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	st, err := f.Stat()
	if err != nil {
		return "", err
	}
	var a Answer
	err = c.ask(ctx, http.MethodPost, "/uploads", &counted{f, 0, st.Size(), progress}, st.Size(), &a)
	if away(err) {
		err = fmt.Errorf("%w. The file did not arrive, and nothing was changed. Run it again", err)
	}
	return Upload(a.ID, path), err
}

// A counted reader tells how far it is.
type counted struct {
	io.Reader
	n, total int64
	tell     func(n, total int64)
}

func (c *counted) Read(p []byte) (int, error) {
	n, err := c.Reader.Read(p)
	c.n += int64(n)
	c.tell(c.n, c.total)
	return n, err
}

// May returns an error if the console would not run an order. Its uploads need not be there yet.
func (c *Client) May(ctx context.Context, o Order) error {
	o.Asks = true
	_, err := c.order(ctx, o)
	return err
}

// order sends an order, and returns the id of its job.
func (c *Client) order(ctx context.Context, o Order) (string, error) {
	o.URL = c.URL
	body, err := json.Marshal(o)
	if err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	var a Answer
	return a.ID, c.ask(ctx, http.MethodPost, "/jobs", bytes.NewReader(body), int64(len(body)), &a)
}

// Run runs a command on the console, and returns its exit status. Where in is nil, it has nothing to read. When ctx
// ends, the command is told to stop, and its last words are waited for.
func (c *Client) Run(ctx context.Context, o Order, in io.Reader, out, errs io.Writer) (int, error) {
	// Whoever went away before the answer would not know whether it has begun.
	lasting, end := context.WithCancel(context.WithoutCancel(ctx))
	defer end()
	id, err := c.order(lasting, o)
	var network *net.OpError
	switch {
	case errors.As(err, &network) && network.Op == "dial": // it has not heard of the order
		return 0, err
	case away(err):
		return 0, unsure(err, o)
	case err != nil:
		return 0, err
	}
	job := "/jobs/" + id
	defer context.AfterFunc(ctx, func() { c.insist(lasting, http.MethodDelete, job, nil) })()
	go c.feed(lasting, job, in, o.Terminal[0])
	from := &tail{c: c, ctx: lasting, job: job, heard: time.Now()}
	defer from.Close()
	for {
		stream, data, err := ReadFrame(from)
		switch {
		case errors.Is(err, errToken):
			return 0, fmt.Errorf("%w. Nobody can tell from here how far the command came. Ask an owner", err)
		case err != nil:
			return 0, unsure(err, o)
		case stream == Ended:
			return strconv.Atoi(string(data))
		case stream == Stderr:
			_, err = errs.Write(data)
		default:
			_, err = out.Write(data)
		}
		if err != nil { // whoever reads it has gone
			last, cancel := context.WithTimeout(lasting, patience)
			defer cancel()
			c.insist(last, http.MethodDelete, job, nil)
			return 0, err
		}
	}
}

// unsure adds to an error what to do about an order that the console may have carried out.
func unsure(err error, o Order) error {
	return fmt.Errorf("%w. Nobody can tell from here how far the command came. %s", err, Again(o.Args))
}

// feed brings what is typed or piped to a job, until ctx ends.
func (c *Client) feed(ctx context.Context, job string, in io.Reader, terminal bool) {
	buf, at := make([]byte, MaxInput), 0
	for in != nil && ctx.Err() == nil {
		n, err := in.Read(buf)
		if n > 0 {
			c.insist(ctx, http.MethodPost, fmt.Sprint(job, "/input?at=", at), buf[:n])
			at += n
		}
		if err != nil {
			break
		}
	}
	if !terminal {
		c.insist(ctx, http.MethodPost, fmt.Sprint(job, "/input?end=1&at=", at), nil)
	}
}

// insist makes a small request to a job again and again, until it is answered, the job is lost, or ctx ends.
func (c *Client) insist(ctx context.Context, method, path string, body []byte) {
	for ctx.Err() == nil {
		// Not cut off when ctx ends: net/http hands the connection on before it returns an answer without a body, and
		// a cancellation between the two fails whichever request has it next.
		once, cancel := context.WithTimeout(context.WithoutCancel(ctx), smallTime)
		err := c.ask(once, method, path, bytes.NewReader(body), int64(len(body)), nil)
		cancel()
		var refused *Refused
		if err == nil || errors.As(err, &refused) && lost(refused.HTTP) != nil {
			return
		}
		select {
		case <-time.After(tryAgain):
		case <-ctx.Done():
		}
	}
}

// lost returns why a job can't be reached any more; nil if another try may help.
func lost(status int) error {
	switch status {
	case http.StatusNotFound, http.StatusGone:
		return errors.New("the console was restarted, or has lost some of the output")
	case http.StatusUnauthorized, http.StatusForbidden:
		return errToken
	}
	return nil
}

var errToken = errors.New("your token is no longer valid")

// A tail reads what a job writes, over as many requests as it takes.
type tail struct {
	c     *Client
	ctx   context.Context
	job   string
	at    int64
	body  io.ReadCloser
	end   context.CancelFunc // of the request
	heard time.Time          // when the console answered last
}

func (t *tail) Read(p []byte) (int, error) {
	for {
		if t.body == nil {
			if err := t.open(); err != nil {
				return 0, err
			}
		}
		n, err := t.body.Read(p)
		t.at += int64(n)
		if n > 0 {
			t.heard = time.Now()
			return n, nil
		}
		if err != nil { // the end of an answer is not that of the job
			t.Close()
		}
	}
}

func (t *tail) open() error {
	for {
		ctx, cancel := context.WithTimeout(t.ctx, pollTime)
		answer, err := t.c.do(ctx, http.MethodGet, t.job+"/output?from="+strconv.FormatInt(t.at, 10), nil, 0)
		if err == nil && answer.StatusCode == http.StatusOK {
			t.heard, t.body, t.end = time.Now(), answer.Body, cancel
			return nil
		}
		cancel()
		if err == nil {
			answer.Body.Close()
			if err := lost(answer.StatusCode); err != nil {
				return err
			}
			err = fmt.Errorf("%s answers %s", t.c.URL, answer.Status)
		}
		if time.Since(t.heard) > patience {
			return err
		}
		time.Sleep(tryAgain)
	}
}

func (t *tail) Close() {
	if t.body != nil {
		t.end()
		t.body.Close()
		t.body = nil
	}
}
