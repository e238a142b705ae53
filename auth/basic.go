package auth

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"sync"

	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// maxBasicLogins limits the successful HTTP Basic logins that a node remembers.
const maxBasicLogins = 4096

var errBasicNeedsTLS = reason.Sentinel(reason.Unauthenticated, "HTTP Basic authentication requires TLS; connect with https, or send a token as \"Authorization: Bearer TOKEN\"")

// basicKey is the HMAC of a user name and a password.
type basicKey [sha256.Size]byte

// basicLogins caches successful logins, because a client sends its password with every request, and hashing a password
// is slow on purpose.
type basicLogins struct {
	secret []byte

	mu  sync.Mutex
	all map[basicKey]Credentials
}

func (b *basicLogins) keyOf(user, password string) basicKey {
	mac := hmac.New(sha256.New, b.secret)
	_, _ = fmt.Fprintf(mac, "%d:%s%s", len(user), user, password) // a hash does not fail
	return basicKey(mac.Sum(nil))
}

func (b *basicLogins) get(key basicKey) (Credentials, bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	credentials, ok := b.all[key]
	return credentials, ok
}

// add evicts an arbitrary entry if the cache is full.
func (b *basicLogins) add(key basicKey, credentials Credentials) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for other := range b.all {
		if len(b.all) < maxBasicLogins {
			break
		}
		delete(b.all, other)
	}
	b.all[key] = credentials
}

// requiresCredentials reports whether invalid credentials make a request fail.
func (a *Authorizer) requiresCredentials() bool {
	return a.cfg.RequireCredentials || a.Mode() == access.Enforce
}

// TryBasic is the non-blocking version of CheckBasic. If decided is false, the listener must call CheckBasic.
func (a *Authorizer) TryBasic(c Caller, user, password string) (_ Caller, decided bool) {
	if !a.requiresCredentials() && a.cfg.Metadata.CaughtUp() && (a.Mode() == access.Off || !c.encrypted) {
		return c, true
	}
	if credentials, ok := a.basicLogins.get(a.basicLogins.keyOf(user, password)); ok && c.encrypted && a.StillValid(credentials) {
		return c.WithCredentials(credentials), true
	}
	return c, false
}

// CheckBasic returns the caller of a request as its HTTP Basic credentials identify it. The password may be one of the
// user's tokens. Like PLAIN, it requires TLS, and a failure is audited and delayed. Where credentials are optional, a
// failure leaves the caller as it is, because the header may be meant for a proxy or for a previous registry.
func (a *Authorizer) CheckBasic(ctx context.Context, user, password string) (Caller, error) {
	c := callOf(ctx).Caller
	credentials, err := a.logIn(ctx, func(l *Login) error {
		if l.optional = !a.requiresCredentials(); !c.encrypted {
			return errBasicNeedsTLS
		}
		return l.checkPassword(ctx, user, password)
	})
	switch {
	case err == nil:
		a.basicLogins.add(a.basicLogins.keyOf(user, password), credentials)
		return c.WithCredentials(credentials), nil
	case a.requiresCredentials():
		return c, err
	default:
		return c, nil
	}
}
