package grpcserver

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/internal/reason"
)

func TestSlowQueueReadIsLoggedOnlyIfItWasAwaited(t *testing.T) {
	var out strings.Builder
	l, err := newRequestLog(slog.New(slog.NewTextHandler(&out, nil))), reason.New(reason.ObjectStoreUnavailable, "slow")
	l.logFailure(t.Context(), "LockRecords", &nodev1.LockRecordsRequest{}, err)
	require.Empty(t, out.String())
	l.logFailure(t.Context(), "LockRecords", &nodev1.LockRecordsRequest{ReadTimeoutMs: 500}, err)
	require.Contains(t, out.String(), "level=WARN")
}
