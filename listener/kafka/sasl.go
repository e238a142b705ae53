package kafka

import (
	"context"
	"encoding/binary"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// saslHandshake handles SaslHandshake v0-v1 (KIP-43, KIP-152), which selects a mechanism and starts a login. An
// authenticated client may reauthenticate (KIP-368).
func (c *requestContext) saslHandshake(_ context.Context, r *kmsg.SASLHandshakeRequest) (kmsg.Response, error) {
	res := kmsg.NewPtrSASLHandshakeResponse()
	res.SupportedMechanisms = c.auth.Mechanisms(c.id.caller)
	c.id.login, c.id.rawSASL = c.auth.NewLogin(c.id.caller, r.Mechanism), r.Version == 0
	switch {
	case len(res.SupportedMechanisms) == 0: // like a Kafka listener without SASL
		res.ErrorCode = codeIllegalSASLState
	case c.id.login == nil:
		res.ErrorCode = codeUnsupportedMechanism
	}
	return res, nil
}

// saslAuthenticate handles SaslAuthenticate v0-v2 (KIP-152, KIP-368), which carries one step of the SASL exchange. It
// returns SASL_AUTHENTICATION_FAILED for invalid credentials. A temporary failure closes the connection instead.
func (c *requestContext) saslAuthenticate(ctx context.Context, r *kmsg.SASLAuthenticateRequest) (kmsg.Response, error) {
	res := kmsg.NewPtrSASLAuthenticateResponse()
	if c.id.login == nil {
		res.ErrorCode, res.ErrorMessage = codeIllegalSASLState, new("SaslAuthenticate requires a successful SaslHandshake first")
		return res, nil
	}
	var err error
	if res.SASLAuthBytes, err = c.id.step(ctx, r.SASLAuthBytes); err != nil {
		if reason.Of(err).Reason != reason.Unauthenticated {
			return nil, err // clients retry after a disconnect, but treat an error code as fatal
		}
		res.ErrorCode, res.ErrorMessage = codeSASLFailed, c.message(ctx, err)
	}
	if c.id.login == nil {
		res.SessionLifetimeMillis = c.auth.Lifetime(c.id.caller).Milliseconds()
	}
	return res, nil
}

// readRawSASL reads and processes a SASL message that has no request header.
func (c *conn) readRawSASL(ctx context.Context, size int) error {
	if size > maxUnauthenticatedBytes {
		return badFrame("SASL message of %d bytes exceeds the limit of %d bytes", size, maxUnauthenticatedBytes)
	}
	in := make([]byte, size)
	if err := c.readRest(in); err != nil {
		return err
	}
	out, err := c.id.step(ctx, in)
	if err != nil {
		c.reportUnadmitted(auth.WithRules(ctx, c.id.caller, auth.Kafka+kmsg.SASLAuthenticate.Name(), auth.Method{}), err)
		return err
	}
	frame := [][]byte{binary.BigEndian.AppendUint32(nil, uint32(len(out))), out}
	c.enqueue(&pendingRequest{request: request{release: func() {}}, respond: func(context.Context) (kmsg.Response, error) { return nil, c.send(frame) }})
	return nil
}

func (id *identity) step(ctx context.Context, message []byte) ([]byte, error) {
	response, done, err := id.login.Step(ctx, message)
	if id.loginFailed = err != nil; done != nil {
		id.caller, id.login = *done, nil
		id.stopTimer()
	}
	return response, err
}
