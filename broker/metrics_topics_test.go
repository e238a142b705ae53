package broker

import (
	"fmt"
	"testing"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/internal/topiclabel"
)

// The test removes the series of "pad", a topic that the fixture creates and that does not change. If sync visited all
// topics, it would recreate those series.
func TestSyncVisitsOnlyChangedTopics(t *testing.T) {
	f := newFixture(t)
	old := f.Meta.CreateTopic(t, "old", 1, nil)
	f.syncTopics()
	f.metrics.removeTopicLocked("pad")
	f.Meta.MustApply(t, fsm.NewCommand(&metav1.DeleteTopic{Name: "old", Uuid: old.UUID[:], TimeMs: 1}))
	f.Meta.CreateTopic(t, "new", 1, nil)
	f.syncTopics()
	require.NotContains(t, f.metrics.topics, "pad")
	require.NotContains(t, f.metrics.topics, "old")
	require.Contains(t, f.metrics.topics, "new")
	require.Equal(t, 2*len(consumerErrorTypes), testutil.CollectAndCount(f.metrics.consumerErrors))
}

func TestUnselectedTopicsShareTheirSeries(t *testing.T) {
	f := newFixture(t)
	filter, err := topiclabel.Parse("t-1")
	require.NoError(t, err)
	f.metrics.WithTopics(filter)
	for i := range 20 {
		name := fmt.Sprint("t-", i)
		f.Meta.CreateTopic(t, name, 1, nil)
		f.countConsumed(name, "", 3)
		f.CountProduceError(name, reason.New(reason.NoLeader, "down"))
	}
	f.countConsumed(topiclabel.Other, "", 5) // No topic has this name.
	f.syncTopics()
	require.Equal(t, 3, testutil.CollectAndCount(f.metrics.consumerRecords))
	for label, records := range map[string]float64{"t-1": 3, topiclabel.Other: 57, "": 5} {
		require.InDelta(t, records, testutil.ToFloat64(f.metrics.consumerRecords.WithLabelValues(label, "")), 0, label)
	}
	require.InDelta(t, 19, testutil.ToFloat64(f.metrics.producerErrors.WithLabelValues(topiclabel.Other, typeUnavailable)), 0)
}
