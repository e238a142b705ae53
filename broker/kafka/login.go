package kafka

import (
	"context"
	"encoding/binary"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/internal/reason"
)

const (
	// loginTimeout is how long a client that must log in may take for that.
	loginTimeout = 10 * time.Second
	// maxOpenBytes bounds a request that needs no credentials. Only who has some takes memory that others wait for.
	maxOpenBytes = 16 << 10
)

var errLoginFailed = errors.New("the client has failed to log in")

// identity is the caller of a connection, and its login. Only the reader uses it.
type identity struct {
	caller auth.Caller
	// login is the exchange under way, or nil. After version 0 of the handshake its messages are bare: no requests.
	login *auth.Login
	bare  bool
	// failed ends the connection once the client has the answer.
	failed bool
	// late ends the connection of a client that has not logged in in time; nil if it need not.
	late *time.Timer
}

// identify takes the caller from the connection.
func (c *conn) identify() {
	if c.id.caller = auth.CallerOf(c.Conn); c.server.auth.Stranger(c.id.caller) {
		c.id.late = time.AfterFunc(loginTimeout, c.abort)
	}
}

func (id *identity) stopTimer() {
	if id.late != nil {
		id.late.Stop()
	}
}

// admit returns the context of the next request, whose length was read. An error ends the connection, as in Kafka: no answer has a place
// for it.
func (c *conn) admit(ctx context.Context, size int) (context.Context, error) {
	key, err := c.in.Peek(2)
	if err != nil {
		return ctx, err
	}
	method := auth.Kafka + kmsg.NameForKey(int16(binary.BigEndian.Uint16(key)))
	if size > maxOpenBytes && auth.Methods[method].Open && c.server.auth.Stranger(c.id.caller) {
		return ctx, badFrame("a request of %d bytes; %d are allowed before the login", size, maxOpenBytes)
	}
	ctx = auth.WithCall(ctx, c.id.caller, method)
	if !auth.Methods[method].Open { // it is admitted, or the connection ends
		c.id.stopTimer()
	}
	return ctx, c.server.auth.Admit(ctx)
}

// saslHandshake begins a login. A client that has logged in may do it again.
func (c *call) saslHandshake(_ context.Context, r *kmsg.SASLHandshakeRequest) (kmsg.Response, error) {
	res := kmsg.NewPtrSASLHandshakeResponse()
	res.SupportedMechanisms = c.auth.Mechanisms(c.id.caller)
	c.id.login, c.id.bare = c.auth.NewLogin(c.id.caller, r.Mechanism), r.Version == 0
	switch {
	case len(res.SupportedMechanisms) == 0: // as a listener of Kafka without SASL
		res.ErrorCode = codeIllegalSASLState
	case c.id.login == nil:
		res.ErrorCode = codeUnsupportedMechanism
	}
	return res, nil
}

func (c *call) saslAuthenticate(ctx context.Context, r *kmsg.SASLAuthenticateRequest) (kmsg.Response, error) {
	res := kmsg.NewPtrSASLAuthenticateResponse()
	if c.id.login == nil {
		res.ErrorCode, res.ErrorMessage = codeIllegalSASLState, new("no handshake has chosen a mechanism")
		return res, nil
	}
	var err error
	if res.SASLAuthBytes, err = c.id.step(ctx, r.SASLAuthBytes); err != nil {
		if reason.Of(err).Reason != reason.Unauthenticated {
			return nil, err // clients try again after a closed connection, and give up after a code
		}
		res.ErrorCode, res.ErrorMessage = codeSASLFailed, c.message(ctx, err)
	}
	if c.id.login == nil {
		res.SessionLifetimeMillis = c.auth.Lifetime(c.id.caller).Milliseconds()
	}
	return res, nil
}

// readBare takes a message of a login that is in no request.
func (c *conn) readBare(ctx context.Context, size int) error {
	if size > maxOpenBytes {
		return badFrame("a SASL message of %d bytes; %d are allowed", size, maxOpenBytes)
	}
	in := make([]byte, size)
	if err := c.readRest(in); err != nil {
		return err
	}
	out, err := c.id.step(ctx, in)
	if err != nil {
		return err
	}
	frame := [][]byte{binary.BigEndian.AppendUint32(nil, uint32(len(out))), out}
	c.pending <- &pending{request: request{release: func() {}}, answer: func(context.Context) (kmsg.Response, error) { return nil, c.send(frame) }}
	return nil
}

func (id *identity) step(ctx context.Context, message []byte) ([]byte, error) {
	answer, done, err := id.login.Step(ctx, message)
	if id.failed = err != nil; done != nil {
		id.caller, id.login = *done, nil
		id.stopTimer()
	}
	return answer, err
}
