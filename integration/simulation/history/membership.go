package history

import (
	"bytes"
	"log/slog"
)

// MembershipLossLogger returns a logger for a consumer's client that calls onLoss when the consumer loses its group
// membership. Use it to call Release in time: the consumer logs the loss immediately, but calls OnLost only during the
// next Poll. A slow commit can delay that until another member owns the partitions.
func MembershipLossLogger(onLoss func()) *slog.Logger {
	return slog.New(slog.NewTextHandler(membershipLossWriter(onLoss), nil))
}

type membershipLossWriter func()

// Write implements io.Writer.
func (w membershipLossWriter) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte("lost consumer group membership")) {
		w()
	}
	return len(line), nil
}
