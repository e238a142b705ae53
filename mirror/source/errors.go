package source

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"unicode"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streamhouse/streamhouse/internal/reason"
)

// ErrOtherCluster means that the cluster at a mirror's addresses is not the one for which the mirror was created.
var ErrOtherCluster = errors.New("another cluster responds at the source's address")

var errClosed = reason.Sentinel(reason.MirrorSourceFailed, "the connection to the source is closed")

// Errorf is like fmt.Errorf, but the error carries reason.MirrorSourceFailed. Its message is printable and of limited
// length, because it may include text from the source.
func Errorf(format string, args ...any) error {
	err := fmt.Errorf(format, args...)
	return failure(err, err.Error())
}

// failure returns an error that wraps cause without showing its text.
func failure(cause error, message string) error {
	return &reason.Error{Reason: reason.MirrorSourceFailed, Message: Printable(message), Cause: cause}
}

// Printable returns text from a source as one line of valid UTF-8 with a limited length.
func Printable(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return ' '
	}, fmt.Sprintf("%.800s", text))
}

// CodeError returns nil for the Kafka error code 0. Otherwise, it returns an error that wraps the code's kerr.Error. what
// names the operation, such as "list the ACLs".
func CodeError(code int16, what string) error {
	e := kerr.TypedErrorForCode(code)
	if e == nil {
		return nil
	}
	message := fmt.Sprintf("%s: the source responded with %s", what, e.Message)
	if strings.HasSuffix(e.Message, "_AUTHORIZATION_FAILED") {
		message += "; the mirror's user lacks a permission there"
	}
	return failure(e, message)
}

// explain names the likely cause of a failed request. It omits the source's own message about a login, which could
// repeat the password.
func (c *Client) explain(s *secret, err error) error {
	if err == nil {
		return nil
	}
	if e, ok := errors.AsType[*connectError](err); ok {
		return failure(err, e.Error())
	}
	var message string
	code, hasCode := errors.AsType[*kerr.Error](err)
	_, closedEarly := errors.AsType[*kgo.ErrFirstReadEOF](err)
	switch {
	case errors.Is(err, kerr.SaslAuthenticationFailed):
		message = fmt.Sprintf("rejected the user or the password of secret %s for the mechanism %s", s.name, s.mechanism)
	case errors.Is(err, kerr.UnsupportedSaslMechanism):
		message = fmt.Sprintf("does not offer the SASL mechanism %s; change the mechanism in secret %s", s.mechanism, s.name)
	case errors.Is(err, kerr.IllegalSaslState) && s.mechanism != "":
		message = "does not expect a SASL login on this port; remove the mechanism, the user and the password from secret " + s.name
	case hasCode:
		message = "responded with " + code.Message
	case closedEarly && s.mechanism == "":
		message = "closed the connection at the first request; unless it is restarting, it probably requires SASL, so use a secret with a mechanism, a user and a password"
	case errors.Is(err, context.DeadlineExceeded):
		message = "did not respond in time"
	default:
		message = "did not complete a request: " + err.Error()
	}
	return failure(err, fmt.Sprintf("the source at %.200s %s", strings.Join(c.seeds, ","), message))
}
