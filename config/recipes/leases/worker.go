// A lease from fencing-proxy, and an example that writes under it.
//
// Copy this file and replace the example at its end, or run it with: go run worker.go
//
// Hold a lease with Acquire, or with AcquireWithKey if the proxy has `clients`, and defer lease.Release(). Send
// requests with lease.NewRequest and lease.Do. Other work learns of a loss from lease.Err() or lease.Context(). A
// release waits for only 3 seconds, and the lease then expires.
//
// To skip a scope whose older writes have not ended, pass WithTakeoverTimeout(0), and test for ErrLeaseBlocked with
// errors.Is. The other causes are ErrLeaseHeld, ErrLeaseLost and ErrUnreachable.
//
// An *os.File, or another file of up to 1 MiB, is sent from its position, with its length, and again after a restart
// of the proxy. Do closes it, so open it again for each part. Any other file is a stream, so pass a large one from
// embed.FS as a *bytes.Reader. A stream is sent only once, and chunked unless you give its length. Some APIs, such as
// Django on gunicorn, read a chunked body as empty, and still respond 200. If you replace req.Body with a stream, set
// req.GetBody to nil, or a second attempt sends the earlier body.
//
// With a Content-Length, only that part of a regular file is sent. If a stream is longer than its length, the API may
// get a complete request although Do fails, so use io.LimitReader. The checksum of a gzip file or a zip member is
// verified only at its end, and never for a part. So the API can get damaged bytes, even without an error, unless you
// extract the member to a file first.
package main

import (
	"archive/zip"
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/signal"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	leasesPath     = "/_fencing/leases"
	retryPause     = 500 * time.Millisecond
	releaseTimeout = 3 * time.Second
	// Without WithTakeoverTimeout, a grant may take the proxy's default fence.takeoverTimeout.
	grantTimeout = 200 * time.Second
	// With it, the proxy gets this much longer to respond.
	afterTakeoverTimeout = 3 * time.Second

	deadlineCheckInterval = time.Second
	maxBytesInMemory      = 1 << 20
)

// Test for these errors with errors.Is.
var (
	// ErrLeaseHeld means that another worker holds the scope.
	ErrLeaseHeld = errors.New("the scope is held")
	// ErrLeaseBlocked means that older writes of the scope have not ended in time.
	ErrLeaseBlocked = errors.New("the scope is blocked")
	// ErrLeaseLost means that the work must stop.
	ErrLeaseLost = errors.New("the lease is lost")
	// ErrUnreachable means that the proxy has not responded, or cannot grant leases at the moment.
	ErrUnreachable = errors.New("no usable response")
)

// transport is used without an http.Client, which would follow redirects. Keep-alive and HTTP/2
// are off, because with either, net/http repeats some failed requests by itself.
var transport = &http.Transport{
	DisableKeepAlives: true,
	TLSNextProto:      map[string]func(string, *tls.Conn) http.RoundTripper{},
}

// A Lease holds a scope, and is renewed in the background. It is safe for concurrent use.
type Lease struct {
	proxy  string
	scope  string
	key    string
	ttl    time.Duration // after Acquire, only keepRenewing's goroutine uses it
	id     string        // until the grant, the request's retrySecret
	token  string
	ctx    context.Context
	cancel context.CancelFunc

	holder      string
	takeoverEnd time.Time // zero without WithTakeoverTimeout

	mu       sync.Mutex
	deadline time.Time
	loss     error
}

// An Option changes how a lease is acquired.
type Option func(*Lease)

// WithHolder sets the name that others see.
func WithHolder(name string) Option {
	return func(l *Lease) { l.holder = name }
}

// WithTakeoverTimeout limits the wait for older writes, unless the wait for the lease is longer.
func WithTakeoverTimeout(timeout time.Duration) Option {
	return func(l *Lease) { l.takeoverEnd = time.Now().Add(timeout) }
}

// Acquire leases scope. It waits up to wait for another holder, or for a proxy that is down.
// Canceling ctx ends the wait, and later the renewals. The caller must call Release.
func Acquire(
	ctx context.Context, proxy, scope string, ttl, wait time.Duration, options ...Option,
) (*Lease, error) {
	return AcquireWithKey(ctx, proxy, scope, ttl, wait, "", options...)
}

// AcquireWithKey is Acquire for a proxy that has `clients`. An empty key means no key.
func AcquireWithKey(
	ctx context.Context, proxy, scope string, ttl, wait time.Duration, key string, options ...Option,
) (*Lease, error) {
	key = strings.TrimSpace(key)
	// The error of net/http for an invalid header can quote the key.
	if regexp.MustCompile(`[^ -~]`).MatchString(key) {
		return nil, errors.New("key must be one line of printable ASCII")
	}
	secret := make([]byte, 16)
	if _, err := rand.Read(secret); err != nil {
		return nil, err
	}
	l := &Lease{
		proxy: strings.TrimSuffix(proxy, "/"),
		scope: scope,
		key:   key,
		ttl:   ttl,
		id:    hex.EncodeToString(secret),
	}
	for _, option := range options {
		option(l)
	}
	l.ctx, l.cancel = context.WithCancel(ctx)
	if err := l.awaitGrant(wait); err != nil {
		l.Release()
		return nil, fmt.Errorf("no lease: %w", err)
	}
	// The grant's age is unknown, so work begins only after a renewal.
	l.extendFrom(time.Now())
	l.renew()
	if err := l.Err(); err != nil {
		l.Release()
		return nil, err
	}
	go l.keepRenewing()
	go l.watchDeadline()
	return l, nil
}

// Context returns a context that is canceled as soon as the lease ends.
func (l *Lease) Context() context.Context {
	return l.ctx
}

// Err returns why the lease has ended, or nil. Call it before each step of work: it reads the
// clock, so after a pause of the process it knows of a loss before Context does.
func (l *Lease) Err() error {
	if l.remaining() <= 0 {
		l.lose("it was not renewed in time")
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.loss != nil {
		return l.loss
	}
	return l.ctx.Err()
}

// NewRequest returns a request for Do, with the token and the lease's context. If you give it
// another context, derive that from Context, so that the loss of the lease still aborts it.
func (l *Lease) NewRequest(method, path string, body io.Reader) (*http.Request, error) {
	target := l.proxy + "/" + strings.TrimPrefix(path, "/")
	req, err := http.NewRequestWithContext(l.ctx, method, target, body)
	if err != nil {
		return nil, err
	}
	req.Header.Set("Fencing-Token", l.token)
	req.Header.Set("Fencing-Token-Scope", url.PathEscape(l.scope))
	if !strings.Contains(l.token, "~") { // a token with a seal needs no key
		l.addKey(req)
	}
	return req, nil
}

// Do sends a request from NewRequest, and returns its response, even a redirect. The caller must
// close the response's body. After an error, the API may or may not have received the request.
//
// Do waits while the proxy restarts. For that, a body must be a regular *os.File, a *bytes.Buffer,
// a *bytes.Reader or a *strings.Reader, or the request needs GetBody. A file is sent from its
// current offset, and is closed after the last attempt.
//
// Warning: a pipe or any other reader, even a gzip.Reader or bufio.Reader of a file, is sent only
// once, and chunked unless you set ContentLength. Some APIs, such as Django on gunicorn, read a
// chunked body as empty, and still respond with 200.
func (l *Lease) Do(req *http.Request) (*http.Response, error) {
	if file, ok := req.Body.(fs.File); ok && isMeasurable(file) {
		shared := &sharedFile{file: file, users: 1}
		defer shared.release()
		req = req.Clone(req.Context())
		if err := shared.setAsBody(req); err != nil {
			return nil, err
		}
	} else if ok && req.ContentLength > 0 && isRegular(file) {
		// net/http would read and discard the rest of the file, which may be the next parts.
		req = req.Clone(req.Context())
		req.Body = struct {
			io.Reader
			io.Closer
		}{limited(file, req.ContentLength), file}
	}
	canResend := req.Body == nil || req.Body == http.NoBody || req.GetBody != nil
	for {
		resp, err := l.send(req)
		if !canResend || !notForwarded(resp, err) {
			return resp, err
		}
		if resp != nil {
			resp.Body.Close()
		}
		if !sleep(req.Context(), retryPause) {
			return nil, l.lossOr(req.Context().Err())
		}
		req = req.Clone(req.Context())
		if req.GetBody != nil {
			if req.Body, err = req.GetBody(); err != nil {
				return nil, err
			}
		}
	}
}

// Release ends the lease, and aborts its requests. If the proxy does not respond soon, the lease
// is left to expire.
func (l *Lease) Release() {
	l.lose("it was released")
	ctx, cancel := context.WithTimeout(context.Background(), releaseTimeout)
	defer cancel()
	path := "/" + l.id + "?scope=" + url.QueryEscape(l.scope)
	for {
		_, _, err := l.call(ctx, http.MethodDelete, path, nil, nil, releaseTimeout)
		if err == nil || !sleep(ctx, retryPause) {
			return
		}
	}
}

// send makes one attempt, unless the lease has ended.
func (l *Lease) send(req *http.Request) (*http.Response, error) {
	if err := l.Err(); err != nil {
		if req.Body != nil {
			req.Body.Close() // as RoundTrip would
		}
		return nil, err
	}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return nil, l.lossOr(fmt.Errorf("no response: %w", err))
	}
	if result := resp.Header.Get("Fencing-Result"); result == "stale" || result == "superseded" {
		resp.Body.Close()
		l.lose("a newer owner has taken over")
		return nil, l.Err()
	}
	return resp, nil
}

// notForwarded reports whether the API cannot have received the request.
func notForwarded(resp *http.Response, err error) bool {
	if err != nil {
		var opErr *net.OpError
		return errors.As(err, &opErr) && opErr.Op == "dial"
	}
	return resp.Header.Get("Fencing-Stopping") == "true"
}

func (l *Lease) awaitGrant(wait time.Duration) error {
	giveUp := time.Now().Add(wait)
	for {
		rest := timeLeft(giveUp)
		terms := map[string]string{
			"scope": l.scope,
			"ttl":   fmt.Sprintf("%dms", l.ttl.Milliseconds()),
			"wait":  fmt.Sprintf("%dms", rest.Milliseconds()),
			// If the response is lost, the next attempt gets the same lease.
			"retrySecret": l.id,
		}
		if l.holder != "" {
			terms["holder"] = l.holder
		}
		encoded, err := json.Marshal(terms)
		if err != nil {
			return err
		}
		header, timeout := l.grantLimits(rest)
		status, body, err := l.call(l.ctx, http.MethodPost, "", header, encoded, timeout)
		if err == nil {
			return l.readGrant(status, body)
		}
		if l.ctx.Err() != nil {
			return l.ctx.Err()
		}
		cause := causeOf(err)
		// The proxy may end its wait for older writes before the takeover timeout.
		isEarly := cause == ErrLeaseBlocked && timeLeft(l.takeoverEnd) > retryPause
		if time.Now().After(giveUp) && !isEarly {
			return grantError{cause, err}
		}
		if !sleep(l.ctx, retryPause) {
			return l.ctx.Err()
		}
	}
}

// grantLimits returns the header and the timeout of a request that may queue for wait.
func (l *Lease) grantLimits(wait time.Duration) (http.Header, time.Duration) {
	if l.takeoverEnd.IsZero() {
		return nil, wait + grantTimeout
	}
	limit := timeLeft(l.takeoverEnd).Round(time.Second)
	if wait < limit {
		wait = limit
	}
	return http.Header{"Prefer": {fmt.Sprintf("wait=%d", limit/time.Second)}}, wait + afterTakeoverTimeout
}

// causeOf classifies an error of call.
func causeOf(err error) error {
	switch {
	case strings.Contains(err.Error(), "problem:lease-busy"):
		return ErrLeaseBlocked
	case strings.Contains(err.Error(), "problem:lease-full"): // many others wait for the holder
		return ErrLeaseHeld
	default:
		return ErrUnreachable
	}
}

// A grantError matches both its cause and the error that it wraps.
type grantError struct{ cause, err error }

func (e grantError) Error() string        { return e.cause.Error() + ": " + e.err.Error() }
func (e grantError) Is(target error) bool { return target == e.cause }
func (e grantError) Unwrap() error        { return e.err }

func timeLeft(end time.Time) time.Duration {
	if rest := time.Until(end); rest > 0 {
		return rest
	}
	return 0
}

func (l *Lease) readGrant(status int, body []byte) error {
	if status == http.StatusConflict {
		return fmt.Errorf("%w: %d %s", ErrLeaseHeld, status, body)
	}
	if status != http.StatusCreated {
		return fmt.Errorf("%d %s", status, body)
	}
	var grant struct{ Lease, Token string }
	if err := json.Unmarshal(body, &grant); err != nil {
		return err
	}
	l.id, l.token = grant.Lease, grant.Token
	return nil
}

// renew tries until a renewal succeeds, or the lease has ended.
func (l *Lease) renew() {
	for l.Err() == nil {
		sent := time.Now()
		status, body, err := l.call(l.ctx, http.MethodPost, "/"+l.id+"/renew", nil, nil, l.ttl/4)
		ttl, hasTTL := ttlOf(body)
		switch {
		case err == nil && status == http.StatusOK && hasTTL:
			// After a crash of the proxy, this can be less than the requested TTL.
			l.ttl = ttl
			l.extendFrom(sent)
			return
		case err == nil && status == http.StatusGone:
			l.lose("the proxy has ended it")
		default:
			sleep(l.ctx, retryPause)
		}
	}
}

func ttlOf(body []byte) (ttl time.Duration, ok bool) {
	var renewal struct{ TTL string }
	if err := json.Unmarshal(body, &renewal); err != nil {
		return 0, false
	}
	ttl, err := time.ParseDuration(renewal.TTL)
	return ttl, err == nil
}

func (l *Lease) keepRenewing() {
	for sleep(l.ctx, l.ttl/3) {
		l.renew()
	}
}

// watchDeadline makes sure that Err is called at the deadline, which cancels the context.
func (l *Lease) watchDeadline() {
	for l.Err() == nil {
		// A renewal with a shorter TTL can make the deadline earlier.
		pause := l.remaining()
		if pause > deadlineCheckInterval {
			pause = deadlineCheckInterval
		}
		sleep(l.ctx, pause)
	}
}

func (l *Lease) remaining() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return time.Until(l.deadline)
}

func (l *Lease) extendFrom(start time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.deadline = start.Add(l.ttl)
}

func (l *Lease) lose(reason string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ctx.Err() == nil {
		l.loss = fmt.Errorf("%w: %s", ErrLeaseLost, reason)
		l.cancel()
	}
}

// lossOr prefers the end of the lease to err, which may be only its consequence.
func (l *Lease) lossOr(err error) error {
	if loss := l.Err(); loss != nil {
		return loss
	}
	return err
}

// call sends a request to the lease API. It returns an error if a retry may succeed.
func (l *Lease) call(
	ctx context.Context, method, path string, header http.Header, terms []byte, timeout time.Duration,
) (status int, body []byte, err error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	target := l.proxy + leasesPath + path
	req, err := http.NewRequestWithContext(ctx, method, target, bytes.NewReader(terms))
	if err != nil {
		return 0, nil, err
	}
	if header != nil {
		req.Header = header
	}
	req.Header.Set("Content-Type", "application/json")
	l.addKey(req)
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return 0, nil, err
	}
	defer resp.Body.Close()
	status = resp.StatusCode
	body, err = io.ReadAll(resp.Body)
	if status >= 500 || status == http.StatusRequestTimeout || status == http.StatusTooManyRequests {
		return 0, nil, fmt.Errorf("%d %s", status, body)
	}
	return status, body, err
}

func (l *Lease) addKey(req *http.Request) {
	if l.key != "" {
		req.Header.Set("Fencing-Key", l.key)
	}
}

// sleep reports whether d has passed before ctx was done.
func sleep(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
		return false
	}
}

// Files as request bodies. By itself, net/http sends them chunked, and only once.

func isRegular(file fs.File) bool {
	info, err := file.Stat()
	return err == nil && info.Mode().IsRegular()
}

// isMeasurable reports whether fileContent can find the length of file in little memory.
func isMeasurable(file fs.File) bool {
	info, err := file.Stat()
	_, isPlain := file.(*os.File)
	return err == nil && info.Mode().IsRegular() && (isPlain || info.Size() <= maxBytesInMemory)
}

// limited returns a reader of the next length bytes of file. A whole zip member gets no limit,
// because its checksum is verified only at EOF. Any other file keeps the limit, because it may grow.
func limited(file fs.File, length int64) io.Reader {
	if info, err := file.Stat(); err == nil && info.Size() == length {
		if _, isMember := info.Sys().(*zip.FileHeader); isMember {
			return file
		}
	}
	return io.LimitReader(file, length)
}

// fileContent returns the rest of file. Its length stays the same if the file grows. If limit is
// positive, it reads no more than that, so a file that stays open can be sent in parts.
func fileContent(file fs.File, limit int64) (*io.SectionReader, error) {
	info, err := file.Stat()
	if err != nil {
		return nil, err
	}
	if plain, ok := file.(*os.File); ok {
		start, err := plain.Seek(0, io.SeekCurrent)
		if length := info.Size() - start; err == nil && length > maxBytesInMemory {
			return io.NewSectionReader(plain, start, length), nil
		}
	}
	// A small size proves nothing: files in /proc report 0, and those in /sys one page.
	var rest io.Reader = file
	if limit > 0 {
		rest = limited(file, limit)
	}
	content, err := io.ReadAll(rest)
	return io.NewSectionReader(bytes.NewReader(content), 0, int64(len(content))), err
}

// A sharedFile is closed when Do and all attempts have released it. Do alone cannot close it,
// because the transport continues to send a body after an early response.
type sharedFile struct {
	file  fs.File
	users int32
}

func (s *sharedFile) setAsBody(req *http.Request) error {
	content, err := fileContent(s.file, req.ContentLength)
	if err != nil {
		return err
	}
	if req.ContentLength == 0 {
		req.ContentLength = content.Size()
	} else if req.ContentLength > 0 {
		// The file may have grown since the caller measured it.
		content = io.NewSectionReader(content, 0, req.ContentLength)
	}
	req.GetBody = func() (io.ReadCloser, error) {
		if req.ContentLength == 0 {
			return http.NoBody, nil // any other empty body would be chunked
		}
		atomic.AddInt32(&s.users, 1)
		return &attemptBody{Reader: io.NewSectionReader(content, 0, content.Size()), shared: s}, nil
	}
	req.Body, err = req.GetBody()
	return err
}

func (s *sharedFile) release() {
	if atomic.AddInt32(&s.users, -1) == 0 {
		s.file.Close()
	}
}

// An attemptBody reads a sharedFile for one attempt.
type attemptBody struct {
	io.Reader
	shared *sharedFile
	once   sync.Once
}

func (b *attemptBody) Close() error {
	b.once.Do(b.shared.release)
	return nil
}

// The example: lease a scope, write three times, and release the lease.

func work(lease *Lease) error {
	for step := 1; step <= 3; step++ {
		body := strings.NewReader(fmt.Sprintf("step %d", step))
		req, err := lease.NewRequest(http.MethodPut, "/jobs/17/state", body)
		if err != nil {
			return err
		}
		resp, err := lease.Do(req)
		if err != nil {
			return err
		}
		// The write has ended only when its whole response has arrived.
		_, err = io.Copy(io.Discard, resp.Body)
		resp.Body.Close()
		if err != nil {
			return err
		}
		if resp.StatusCode/100 != 2 {
			return fmt.Errorf("the write failed: %s", resp.Status)
		}
	}
	return nil
}

func run() error {
	// By default, these signals would end the program without the deferred Release.
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	const scope = "/jobs/17" // a scope that a route produces, or a name that it declares
	const ttl, wait = 15 * time.Second, time.Minute
	lease, err := Acquire(ctx, "http://127.0.0.1:8080", scope, ttl, wait)
	if err != nil {
		return err
	}
	defer lease.Release()
	return work(lease)
}

func main() {
	if err := run(); err != nil {
		log.Fatal(err)
	}
}
