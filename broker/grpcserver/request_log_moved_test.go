package grpcserver

import (
	"bytes"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/internal/reason"
)

func TestRedirectedRequestsAreNotWarnings(t *testing.T) {
	for why, warns := range map[reason.Reason]bool{reason.NotLeader: false, reason.Moved: false, reason.NoLeader: true} {
		var out bytes.Buffer
		l := requestLog{log: slog.New(slog.NewTextHandler(&out, nil))}
		l.logFailure(t.Context(), "method", nil, reason.New(why, "failed"))
		require.Equal(t, warns, out.Len() > 0, ReasonName(why))
	}
}
