package object

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// tokenTimeout limits one attempt to get credentials. It is shorter than the idle timeout of the requests that wait.
	tokenTimeout = 15 * time.Second
	// renewBefore is how long before their expiry credentials are renewed, unless that is more than half their lifetime.
	renewBefore = 5 * time.Minute
	// minRenewInterval limits the rate of renewals while the current credentials are valid.
	minRenewInterval = time.Second
)

// token holds the credentials for one of the services.
type token[T any] struct {
	value T
	// expires is zero if the credentials do not expire.
	expires time.Time
	// outlivesExpiry means that the credentials stay in use until they are renewed or the store rejects them.
	outlivesExpiry bool
}

// tokenSource caches credentials and renews them in the background before they expire, so that requests do not notice
// a short outage of the token service. It is safe for concurrent use.
//
// A failure to get credentials is an outage. It is a denial only if the source has never worked, and either nothing is
// configured or the token service itself rejected the request. That lets a misconfigured node fail at its first start.
type tokenSource[T any] struct {
	// fetch gets new credentials. Its requests must time out, and it must pass their responses to noteTokenResponse.
	fetch   func(ctx context.Context) (token[T], error)
	timeout time.Duration
	// hint says how to provide credentials.
	hint string
	// files holds the files that fetch reads. It may be nil.
	files *credentialFiles

	mu        sync.Mutex
	current   *token[T]
	renewAt   time.Time
	renewal   *renewal[T] // nil unless a fetch is in flight
	hasWorked bool
}

// renewal is one call of fetch. The other fields are set before done is closed.
type renewal[T any] struct {
	done  chan struct{}
	value T
	err   error
}

// get returns valid credentials or a *credentialsError.
func (s *tokenSource[T]) get(ctx context.Context) (value T, err error) {
	now := time.Now().Round(0) // the monotonic clock may stop while a machine is suspended
	s.mu.Lock()
	t := s.current
	valid := t != nil && (t.expires.IsZero() || t.outlivesExpiry || now.Before(t.expires))
	if s.renewal == nil && (!valid || !t.expires.IsZero() && !now.Before(s.renewAt)) {
		s.renewal = &renewal[T]{done: make(chan struct{})}
		// The renewal ends by itself. It outlives the caller, whose deadline may be too short for a slow source.
		go s.renew(context.WithoutCancel(ctx), s.renewal)
	}
	r := s.renewal
	s.mu.Unlock()
	if valid {
		return t.value, nil
	}
	select {
	case <-r.done:
		return r.value, r.err
	case <-ctx.Done():
		return value, &credentialsError{err: fmt.Errorf("wait for the token service: %w", ctx.Err()), transient: true}
	}
}

func (s *tokenSource[T]) renew(ctx context.Context, r *renewal[T]) {
	defer close(r.done)
	ctx, cancel := context.WithTimeout(context.WithValue(ctx, tokenOutageKey{}, new(atomic.Bool)), s.timeout)
	defer cancel()
	t, err := s.fetch(ctx)

	s.mu.Lock()
	defer s.mu.Unlock()
	s.renewal, s.renewAt = nil, time.Now().Add(minRenewInterval)
	if err != nil {
		failure := &credentialsError{err: err, transient: s.hasWorked || ctx.Err() != nil || tokenOutage(ctx).Load()}
		if !s.hasWorked {
			failure.hint = s.hint
		}
		r.err = failure
		return
	}
	r.value, s.current, s.hasWorked = t.value, &t, true
	if at := t.expires.Add(-min(renewBefore, time.Until(t.expires)/2)); at.After(s.renewAt) {
		s.renewAt = at
	}
}

// discard drops credentials that the store has rejected as expired.
func (s *tokenSource[T]) discard() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.current = nil
}

// discardIfReplaced is called when the store has rejected a request, possibly for its credentials. If their files have
// changed, it drops them and reports that the request is worth a retry.
//
// A change alone drops nothing, because a file that is half written can look valid. The first request that fails with
// such a file's credentials causes another reload.
func (s *tokenSource[T]) discardIfReplaced() bool {
	if s.files == nil || !s.files.changedRecently() {
		return false
	}
	if !s.files.incomplete() { // The rejection may have another cause, and nothing could replace the credentials yet.
		s.discard()
	}
	return true
}

var errNoToken = errors.New("the response of the token service has no token")

type tokenOutageKey struct{}

// tokenOutage returns the flag that says whether a failure of the current fetch would be an outage. The flag follows
// the HTTP responses, because many of the libraries' errors have no type that tells.
func tokenOutage(ctx context.Context) *atomic.Bool {
	if flag, ok := ctx.Value(tokenOutageKey{}).(*atomic.Bool); ok {
		return flag
	}
	return new(atomic.Bool)
}

// noteTokenResponse records the latest response of a token service, which is nil if there was none.
func noteTokenResponse(ctx context.Context, res *http.Response) {
	tokenOutage(ctx).Store(res == nil || isHTML(res) || !isRejection(res.StatusCode))
}

// isRejection reports whether the services use a status to reject credentials.
func isRejection(status int) bool {
	return status == http.StatusBadRequest || status == http.StatusUnauthorized || status == http.StatusForbidden
}

// newTokenClient returns a client for the token services of Google and Microsoft.
func newTokenClient(o options, t *http.Transport) *http.Client {
	t.DisableKeepAlives = true // renewals are rare, and must not inherit a dead connection
	var base http.RoundTripper = t
	if o.tokenTransport != nil {
		base = o.tokenTransport
	}
	return &http.Client{Transport: base, Timeout: o.tokenTimeout}
}
