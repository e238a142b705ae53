package merge

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/fsm"
)

func TestHeldTopicsAreCountedAndLoggedOnce(t *testing.T) {
	var log bytes.Buffer
	m := New(Config{Logger: slog.New(slog.NewTextHandler(&log, nil))})
	meta := brokertest.NewMetadata(t)
	meta.SetFeatureLevel(t, fsm.FeatureLevelMerges-1)
	compact := map[string]string{fsm.ConfigCleanupPolicy: "compact"}
	meta.CreateTopic(t, "a", 1, compact)
	meta.CreateTopic(t, "b", 1, compact)
	m.reportHeld(meta.View())
	require.Empty(t, log.String(), "nothing is held before the upgrade")

	meta.FinishUpgrade(t)
	meta.CreateTopic(t, "new", 1, compact)
	m.reportHeld(meta.View())
	require.InDelta(t, 2, testutil.ToFloat64(m.metrics.heldTopics), 0)
	require.Contains(t, log.String(), `topic_names="a, b"`)

	meta.MustApply(t, fsm.NewCommand(&metav1.AlterTopic{Name: "a", EnableCompaction: true}))
	m.reportHeld(meta.View())
	require.InDelta(t, 1, testutil.ToFloat64(m.metrics.heldTopics), 0)
	require.Equal(t, 1, strings.Count(log.String(), "\n"))
}
