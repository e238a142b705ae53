package auth

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"regexp"
	"slices"
	"strings"
	"time"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/clustertime"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/internal/reason"
)

const (
	mechanismPlain  = "PLAIN"
	mechanismBearer = "OAUTHBEARER"
	// loginBarrierTimeout limits the wait for the latest password changes. If the metadata leader is unreachable, the
	// login uses this node's copy of the metadata.
	loginBarrierTimeout = time.Second
	// failedLoginDelay slows down password guessing.
	failedLoginDelay = 100 * time.Millisecond
)

var (
	errWrongPassword = reason.Sentinel(reason.Unauthenticated, "invalid user name or password")
	errMalformed     = reason.Sentinel(reason.Unauthenticated, "the SASL message is malformed or tries to impersonate another user")
)

// bearerHeader matches the GS2 header that starts an OAUTHBEARER message (RFC 7628), and captures its authorization id.
var bearerHeader = regexp.MustCompile(`^[ny],(?:a=([^,]*))?,$`)

// saslSession records the user and mechanism of a connection's SASL login. Re-authentication must not change them
// (KIP-368). It is the zero value before the first login.
type saslSession struct{ user, mechanism string }

// SecurityProtocol returns Kafka's name for how the caller is connected, such as SASL_SSL.
func (c Caller) SecurityProtocol() string {
	protocol := "PLAINTEXT"
	if c.encrypted {
		protocol = "SSL"
	}
	if c.sasl.mechanism != "" {
		return "SASL_" + protocol
	}
	return protocol
}

// Mechanisms returns the SASL mechanisms that a caller may use. There are none if the security mode is off, the cluster
// has no users, and no OIDC issuer is configured. Without TLS, only SCRAM is offered.
func (a *Authorizer) Mechanisms(c Caller) []string {
	if s := a.state(); s.Mode() == access.Off && s.NumUsers() == 0 && a.issuer == nil {
		return nil
	}
	if c.encrypted {
		return []string{access.ScramSHA256, access.ScramSHA512, mechanismPlain, mechanismBearer}
	}
	return []string{access.ScramSHA256, access.ScramSHA512}
}

// Login is one SASL exchange. It is not safe for concurrent use.
type Login struct {
	a          *Authorizer
	caller     Caller
	mechanism  string
	method     string      // the method name in the audit log
	user       access.User // the zero value if the user does not exist
	scram      *scram
	authzID    string // the authorization id of an OAUTHBEARER message; may be empty
	optional   bool   // set if the request is served even if the login fails
	barrierErr error  // set if this node may not have the latest password
}

// NewLogin starts a SASL exchange. It returns nil if Mechanisms does not offer the mechanism.
func (a *Authorizer) NewLogin(c Caller, mechanism string) *Login {
	if !slices.Contains(a.Mechanisms(c), mechanism) {
		return nil
	}
	c.token, c.login = nil, nil
	return &Login{a: a, caller: c, mechanism: mechanism, method: "sasl/" + mechanism}
}

// Step processes the client's next message and returns the response. When the exchange is complete, it returns either
// the authenticated caller or an error.
func (l *Login) Step(ctx context.Context, message []byte) (response []byte, authenticated *Caller, err error) {
	if l.scram == nil {
		l.barrierErr = l.a.barrier(ctx, loginBarrierTimeout)
	}
	var text string
	switch {
	case l.caller.sasl.mechanism != "" && l.caller.sasl.mechanism != l.mechanism:
		err = unauthenticated("cannot re-authenticate with %s; this connection logged in with %s", l.mechanism, l.caller.sasl.mechanism)
	case l.mechanism == mechanismPlain:
		err = l.checkPlain(ctx, string(message))
	case l.mechanism == mechanismBearer:
		err = l.checkBearer(ctx, string(message))
	case l.scram == nil:
		var ok bool
		if l.scram, ok = parseScram(string(message)); ok {
			return []byte(l.scram.challenge(l.keys(l.scram.user, l.mechanism), rand.Text())), nil, nil
		}
		err = errMalformed
	default:
		text, err = l.checkScram(string(message))
	}
	if err == nil {
		err = l.establish()
	}
	if err != nil {
		return nil, nil, l.fail(ctx, err)
	}
	return []byte(text), &l.caller, nil
}

// establish validates the authenticated user and makes it the user of the connection.
func (l *Login) establish() error {
	p, err := l.caller.principal(l.a.state())
	if err != nil {
		return err
	}
	l.user.Name = p.User // for the audit log
	if l.authzID != "" && l.authzID != p.User {
		return unauthenticated("invalid authorization id %.128q: must be empty or the token's user %s", l.authzID, p.User)
	}
	if previous := l.caller.sasl.user; previous != "" && previous != p.User {
		return unauthenticated("cannot re-authenticate as user %s; this connection logged in as user %s", p.User, previous)
	}
	l.caller.sasl = saslSession{user: p.User, mechanism: l.mechanism}
	return nil
}

// fail audits a failed login. It logs the user name only if that user exists, because people sometimes type their
// password as the name.
func (l *Login) fail(ctx context.Context, err error) error {
	if reason.Of(err).Reason != reason.Unauthenticated {
		return err
	}
	c := &call{Caller: l.caller, method: l.method}
	_ = l.a.reportDenial(ctx, c, &denial{err: err, user: cmp.Or(l.user.Name, access.Anonymous), enforced: !l.optional})
	return cmp.Or(pause.For(ctx, failedLoginDelay), l.barrierErr, err)
}

// keys looks up a user and returns the user's keys for the first of the mechanisms that has a password. If none has
// one, it returns fake keys, so that the exchange fails without revealing whether the user exists.
func (l *Login) keys(name string, mechanisms ...string) *metav1.ScramKeys {
	l.user, _ = l.a.state().User(name)
	for _, mechanism := range mechanisms {
		if keys := l.user.ScramKeys(mechanism); keys != nil {
			return keys
		}
	}
	salt := hashOf(mechanisms[0]).mac(l.a.fakeSaltKey, name)[:saltBytes]
	return &metav1.ScramKeys{Mechanism: mechanisms[0], Salt: salt, Iterations: access.MinIterations}
}

func (l *Login) checkScram(message string) (string, error) {
	response, ok := l.scram.verify(message)
	current, _ := l.a.state().User(l.user.Name) // the client may have delayed its proof until after a password change
	if !ok || !hmac.Equal(current.ScramKeys(l.mechanism).GetStoredKey(), l.scram.keys.GetStoredKey()) {
		return "", errWrongPassword
	}
	l.caller.login = &l.user
	return response, nil
}

// checkPlain verifies a PLAIN message (RFC 4616).
func (l *Login) checkPlain(ctx context.Context, message string) error {
	parts := strings.Split(message, "\x00")
	if len(parts) != 3 || parts[0] != "" && parts[0] != parts[1] {
		return errMalformed
	}
	return l.checkPassword(ctx, parts[1], parts[2])
}

// checkPassword verifies a user's password, which may be one of the user's tokens.
func (l *Login) checkPassword(ctx context.Context, name, password string) error {
	want := l.keys(name, access.ScramSHA256, access.ScramSHA512)
	if tokenFormat.MatchString(password) {
		l.caller.token = hashToken(password)
		if p, _ := l.caller.principal(l.a.state()); p.User != name { // establish checks later whether the token is still valid
			return errWrongPassword
		}
		return nil
	}
	select {
	case l.a.hashingSlot <- struct{}{}:
		defer func() { <-l.a.hashingSlot }()
	case <-ctx.Done():
		return ctx.Err()
	}
	got, err := deriveKeys(name, password, want.GetMechanism(), want.GetSalt(), want.GetIterations())
	if err != nil || !hmac.Equal(got.GetStoredKey(), want.GetStoredKey()) {
		return cmp.Or(err, errWrongPassword)
	}
	l.caller.login = &l.user
	return nil
}

// checkBearer extracts and verifies the token of an OAUTHBEARER message (RFC 7628).
func (l *Login) checkBearer(ctx context.Context, message string) error {
	gs2, _, _ := strings.Cut(message, "\x01")
	match := bearerHeader.FindStringSubmatch(gs2)
	if match == nil {
		return errMalformed
	}
	l.authzID = match[1]
	_, rest, _ := strings.Cut(message, "\x01auth=")
	header, _, _ := strings.Cut(rest, "\x01")
	if l.caller = l.caller.WithHeader(header); l.caller.token == nil {
		return errMalformed
	}
	return l.a.issuer.check(ctx, l.caller.token)
}

// Lifetime returns the time until the caller must re-authenticate, or 0 if its credentials do not expire.
func (a *Authorizer) Lifetime(c Caller) time.Duration {
	if c.token != nil {
		if _, expires, _ := c.token.owner(a.state()); !expires.IsZero() {
			return max(expires.Sub(clustertime.Now()), time.Millisecond)
		}
	}
	return 0
}
