package auth

import (
	"context"
	"crypto/hmac"
	"slices"
	"strings"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm/access"
)

// Credentials are the result of a login that outlives its connection, such as a browser's. They contain neither the
// token nor the password.
type Credentials struct {
	user  string
	token *hashedToken
	login *access.User
}

// User returns the name of the user who logged in.
func (c Credentials) User() string { return c.user }

// WithCredentials returns a copy of c that is authenticated by an earlier login.
func (c Caller) WithCredentials(credentials Credentials) Caller {
	c.token, c.login = credentials.token, credentials.login
	return c
}

// CheckPassword logs the caller of a request in with a password, which may also be one of the user's tokens. Like a
// SASL login, a failure is audited and delayed.
func (a *Authorizer) CheckPassword(ctx context.Context, user, password string) (Credentials, error) {
	return a.logIn(ctx, func(l *Login) error { return l.checkPassword(ctx, user, password) })
}

// CheckToken is like CheckPassword for a token or a JWT.
func (a *Authorizer) CheckToken(ctx context.Context, token string) (Credentials, error) {
	return a.logIn(ctx, func(l *Login) error {
		l.caller.token = hashToken(strings.TrimSpace(token))
		return a.issuer.check(ctx, l.caller.token)
	})
}

func (a *Authorizer) logIn(ctx context.Context, check func(*Login) error) (Credentials, error) {
	c := callOf(ctx)
	l := &Login{a: a, caller: c.WithCredentials(Credentials{}), method: c.method, barrierErr: a.barrier(ctx, loginBarrierTimeout)}
	err := check(l)
	if err == nil {
		err = l.establish()
	}
	if err != nil {
		return Credentials{}, l.fail(ctx, err)
	}
	if t := l.caller.token; t != nil && t.jwt != "" { // the claims are verified, so the secret is no longer needed
		t.id, t.jwt = "", ""
	}
	return Credentials{user: l.user.Name, token: l.caller.token, login: l.caller.login}, nil
}

// StillValid reports whether the token or password of a login would still be accepted. It neither blocks nor audits.
func (a *Authorizer) StillValid(credentials Credentials) bool {
	s, c := a.state(), Caller{}.WithCredentials(credentials)
	if _, err := c.principal(s); err != nil {
		return false
	}
	if c.login == nil {
		return true
	}
	current, _ := s.User(c.login.Name)
	return slices.EqualFunc(current.Scram, c.login.Scram, func(a, b *metav1.ScramKeys) bool {
		return hmac.Equal(a.GetStoredKey(), b.GetStoredKey())
	})
}

// Verify checks the credentials of a request against this node's metadata, regardless of the security mode. Unlike
// Admin.Whoami, it works without a metadata leader. After an error, it returns the anonymous user.
func (a *Authorizer) Verify(ctx context.Context) (Principal, error) {
	c := callOf(ctx)
	if err := a.issuer.check(ctx, c.token); err != nil {
		return Principal{User: access.Anonymous}, err
	}
	p, err := c.principal(a.state())
	if err != nil {
		return Principal{User: access.Anonymous}, err
	}
	return p, nil
}
