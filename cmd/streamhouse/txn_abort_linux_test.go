package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

func TestAbortAppliesOnlyToTheTransactionThatWasConfirmed(t *testing.T) {
	t.Parallel()
	const shown = "the transaction of x is open, and started 1m ago; it writes to orders 2; it commits offsets of group g\n"
	started := func(ms string) any {
		return fromText(t, &streamhousev1.DescribeTransactionResponse{}, `time_ms: 61000 transaction {transactional_id: "x"
			state: TRANSACTION_STATE_OPEN start_time_ms: `+ms+` partitions {topic: "orders" partition: 2} groups {group: "g"}}`)
	}
	service := &streamhousev1.StreamHouseService_ServiceDesc
	first, aborted := started("1000"), &streamhousev1.AbortTransactionResponse{}

	r := newScript(t, service, first).run("yes\n", "txn", "abort", "x")
	require.Equal(t, exitUsage, r.code)
	require.Contains(t, r.stderr, shown)
	require.Contains(t, r.stderr, "confirm it with --yes")
	r = newScript(t, service, first, aborted).run("", "txn", "abort", "x", "--yes")
	require.Equal(t, exitOK, r.code, r.stderr)
	require.Contains(t, r.stderr, shown)

	for _, c := range []struct {
		typed     string
		responses []any
		code      int
	}{
		{"no\n", []any{first}, exitFailed},
		{"yes\n", []any{first, started("2000")}, exitFailed},
		{"yes\n", []any{first, first, aborted}, exitOK},
	} {
		tty, keyboard := openTerminal(t)
		_, err := keyboard.WriteString(c.typed)
		require.NoError(t, err)
		var stdout, stderr strings.Builder
		code := newScript(t, service, c.responses...).execute(t.Context(), []string{"txn", "abort", "x"}, tty, &stdout, &stderr)
		require.Equal(t, c.code, code, &stderr)
		require.Contains(t, stderr.String(), shown)
	}
}
