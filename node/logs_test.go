package node

import (
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/internal/iomutex"
	"github.com/streamhouse/streamhouse/observability"
)

// lockedWriter blocks while its mutex is held.
type lockedWriter struct{ iomutex.Mutex }

func (w lockedWriter) Write(line []byte) (int, error) {
	w.Lock()
	defer w.Unlock()
	return len(line), nil
}

func TestBlockedLogRejectsOnlyAuditedChanges(t *testing.T) {
	t.Parallel()
	output := lockedWriter{iomutex.New()}
	logger, err := observability.NewBufferedLogger(output, "text", "debug", "n1")
	require.NoError(t, err)
	var node *Node
	r := startNode(t, testConfig(t, "n1", t.TempDir(), map[string]string{"initial-security": "observe"}), func(n *Node) {
		node, n.logger, n.audit, n.log = n, logger, logger, logger.Logger
	})
	r.waitReady()
	r.createTopic()
	requireBlocked := func(want float64) {
		require.True(t, waitFor(func() bool {
			families, err := node.Metrics().Gather()
			require.NoError(t, err)
			for _, f := range families {
				if f.GetName() == "streamhouse_log_output_blocked" {
					return f.GetMetric()[0].GetGauge().GetValue() == want
				}
			}
			return false
		}))
	}

	output.Lock()
	r.produce("a")
	requireBlocked(1)
	require.True(t, waitFor(func() bool { return node.auditErr() != nil }))
	deletion := &streamhousev1.DeleteTopicRequest{Name: testTopic}
	_, err = r.client().DeleteTopic(r.callContext(), deletion)
	require.ErrorContains(t, err, "cannot write its audit log: a write has been in flight")
	_, err = r.client().CreateTopic(r.callContext(), &streamhousev1.CreateTopicRequest{Name: testTopic, Partitions: 1})
	require.ErrorContains(t, err, "already exists")
	_, err = r.client().CreateTopic(r.callContext(), &streamhousev1.CreateTopicRequest{Name: "another", Partitions: 1})
	require.ErrorContains(t, err, "cannot write its audit log")
	r.produce("b")

	output.Unlock()
	requireBlocked(0)
	_, err = r.client().DeleteTopic(r.callContext(), deletion)
	require.NoError(t, err)
}

func TestFailedWritesRejectChangesOnlyWithAuditFile(t *testing.T) {
	_, closed := io.Pipe()
	require.NoError(t, closed.Close())
	failing, err := observability.NewBufferedLogger(closed, "json", "info", "n1")
	require.NoError(t, err)
	failing.Info("change")
	failing.Output.Flush()
	require.NoError(t, (&Node{logger: failing, audit: failing}).auditErr())
	require.ErrorIs(t, (&Node{logger: new(observability.Logger), audit: failing}).auditErr(), io.ErrClosedPipe)
}

func TestAuditFileFailsOnceItsFallbackHasFailed(t *testing.T) {
	_, closed := io.Pipe()
	require.NoError(t, closed.Close())
	w := fallbackWriter{closed, observability.NewOutput(closed)}
	_, err := w.Write([]byte("first\n"))
	require.NoError(t, err)
	require.True(t, waitFor(func() bool { return w.secondary.Err() != nil }))
	_, err = w.Write([]byte("second\n"))
	require.ErrorIs(t, err, io.ErrClosedPipe)
}
