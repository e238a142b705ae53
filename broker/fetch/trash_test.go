package fetch

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// The shard still has a trashed partition, so nothing but the metadata ends the wait.
func TestLongPollEndsWhenItsTopicIsTrashed(t *testing.T) {
	for _, leader := range []string{"n1/r", "n2/r"} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t)
			f.Meta.FinishUpgrade(t)
			f.Meta.CreateTopic(t, "t", 1, nil)
			f.Shards[0].LeaderID = leader
			ref, err := f.locator.Partition(t.Context(), "t", 0)
			require.NoError(t, err)
			c, done := &cursor{rd: f.Reader, ref: ref, maxBytes: 100}, make(chan error)
			go func() {
				_, err := c.next(t.Context(), time.Hour, nil)
				done <- err
			}()
			synctest.Wait()
			start := time.Now()
			f.Meta.TrashTopic(t, "t")
			brokertest.RequireReason(t, reason.TopicNotFound, <-done)
			require.LessOrEqual(t, time.Since(start), pollRecheckInterval)
		})
	}
}

func TestReadThatFoundItsTopicBeforeTheDeletionReturnsNoRecords(t *testing.T) {
	f := newFixture(t)
	f.Meta.FinishUpgrade(t)
	f.Meta.CreateTopic(t, "t", 1, nil)
	f.write(t, "t", "secret")
	ref, err := f.locator.Partition(t.Context(), "t", 0)
	require.NoError(t, err)
	f.Meta.TrashTopic(t, "t")
	_, err = (&cursor{rd: f.Reader, ref: ref, maxBytes: 100, end: 1}).next(t.Context(), 0, nil)
	brokertest.RequireReason(t, reason.TopicNotFound, err)
}
