package clients

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// catalog holds the names of topics by their ids. A topic in the trash has the empty name.
type catalog struct{ sync.Map }

func (c *catalog) set(id uint64, name string) { c.Store(id, name) }

func (c *catalog) config() Config {
	return Config{
		Topic: func(name string) (Topic, bool) {
			for id, stored := range c.Range {
				if stored == name {
					return Topic{name, id.(uint64)}, true
				}
			}
			return Topic{}, false
		},
		TopicName: func(id uint64) (string, bool) {
			stored, ok := c.Load(id)
			name, _ := stored.(string)
			return name, ok
		},
	}
}

// use returns what the one client of a topic has done with it.
func (f *fixture) use(topic string) *streamhousev1.ClientTopic {
	f.t.Helper()
	listed := list(&request{Topic: topic, SinceMs: maxIdle.Milliseconds()}, everything, f.Table).GetClients()
	require.Len(f.t, listed, 1)
	require.Len(f.t, listed[0].GetTopics(), 1)
	return listed[0].GetTopics()[0]
}

func TestEntriesFollowTheirTopicThroughTheTrash(t *testing.T) {
	var topics catalog
	withTable(t, topics.config(), func(t *testing.T, f *fixture) {
		topics.set(1, "orders")
		f.row("app").CountWrite("orders", 10, 1, 1)
		f.row("app").CountFailure(Failure{Reason: "TOPIC_NOT_FOUND", Topic: "typo"})
		require.Len(t, list(&request{Topic: "typo"}, everything, f.Table).GetClients(), 1)
		for _, name := range []string{"orders", "renamed"} {
			topics.set(1, "")
			advance(t, time.Hour)
			require.Empty(t, f.only("app").GetTopics())
			topics.set(1, name)
			require.EqualValues(t, 10, f.use(name).GetWrittenBytes())
		}
		f.row("app").CountWrite("renamed", 5, 1, 1)
		require.EqualValues(t, 15, f.use("renamed").GetWrittenBytes())
		require.EqualValues(t, 1, f.topics.used.Load())

		topics.Clear()
		advance(t, sampleInterval)
		require.Zero(t, f.topics.used.Load())
	})
}

func TestReplacedTopicListsTheUsersOfItsName(t *testing.T) {
	var topics catalog
	withTable(t, topics.config(), func(t *testing.T, f *fixture) {
		topics.set(1, "orders")
		f.row("app").CountWrite("orders", 10, 1, 1)
		advance(t, time.Minute)
		topics.set(1, "")
		topics.set(2, "orders")
		use := f.use("orders")
		require.Equal(t, []int64{0, nowMs() - 60_000}, []int64{use.GetLastWriteMs(), use.GetLastPredecessorUseMs()})

		f.row("app").CountWrite("orders", 7, 1, 1)
		require.EqualValues(t, 7, f.use("orders").GetWrittenBytes())
		advance(t, time.Minute)
		topics.set(2, "")
		topics.set(1, "orders")
		f.row("app").CountWrite("orders", 1, 1, 1)
		require.EqualValues(t, 11, f.use("orders").GetWrittenBytes())
		require.EqualValues(t, 2, f.topics.used.Load())
	})
}

func TestNamedTopicsCountButYieldToWrites(t *testing.T) {
	withTable(t, Config{}, func(t *testing.T, f *fixture) {
		f.topics.limit = 100
		f.row("monitor").NameTopic("stock")
		require.Equal(t, nowMs(), f.use("stock").GetLastRequestMs())
		for i := range 100 {
			f.row("monitor").NameTopic(fmt.Sprint("t", i))
		}
		require.Len(t, f.only("monitor").GetTopics(), 50)
		require.Empty(t, list(&request{}, everything, f.Table).GetOverflowedNodes(), "no writer or reader is missing")
		for i := range 90 {
			f.row("app").CountWrite(fmt.Sprint("t", i), 1, 1, 1)
			advance(t, sampleInterval)
		}
		require.Len(t, f.only("app").GetTopics(), 90)
	})
}

func TestClientIsRejectedUntilItSucceeds(t *testing.T) {
	withTable(t, Config{}, func(t *testing.T, f *fixture) {
		app, denied := f.row("app"), Failure{Reason: "PERMISSION_DENIED", Topic: "orders", Fault: true, Blocks: true, Write: true}
		app.CountWrite("orders", 1, 1, 1)
		app.CountFailure(denied)
		advance(t, time.Hour)
		app.CountRead("orders", 1, 1)
		app.CountWrite("other", 1, 1, 1)
		f.row("busy").CountWrite("other", 1000, 1, 1)
		require.True(t, f.only("app").GetRejected())
		require.Equal(t, []string{"app", "busy"}, namesOf(list(&request{}, everything, f.Table).GetClients()))

		app.CountWrite("orders", 1, 1, 1)
		require.False(t, f.only("app").GetRejected())
		advance(t, time.Millisecond)
		app.CountFailure(denied)
		app.CountWrite("orders", 1, 1, 1)
		require.False(t, f.only("app").GetRejected(), "a success within the same tick counts")
	})
}
