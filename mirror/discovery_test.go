package mirror

import (
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/mirror/source"
	"github.com/streamhouse/streamhouse/mirror/source/sourcetest"
)

func TestDiscoveryFollowsTheSource(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.start("a", "unwanted")
		require.NoError(t, errorOf(f.Pause(t.Context(), &streamhousev1.PauseMirrorRequest{Name: "old", Topics: []string{"unwanted"}})))
		f.group.DeleteTopic(t, "unwanted")
		f.addTopic("b")
		f.setEnds("a", 0, 0)
		f.editTopic("a", func(topic *sourcetest.Topic) { topic.Configs["retention.ms"] = "5000" })
		restore := f.denyConfigs()
		f.wait(syncInterval)
		require.Nil(t, f.stored("b"), "it would get our default retention")
		require.Equal(t, 2, f.stored("a").NumPartitions())
		require.Equal(t, "-1", f.stored("a").Config["retention.ms"])
		require.Equal(t, 1, f.gauge("sync_failing"))

		restore()
		f.editTopic("b", func(topic *sourcetest.Topic) { clear(topic.Defaults) })
		f.wait(syncInterval)
		require.Equal(t, "-1", f.stored("b").Config["retention.ms"])
		require.Equal(t, "5000", f.stored("a").Config["retention.ms"])
		require.Nil(t, f.stored("unwanted"))
		require.Zero(t, f.gauge("sync_failing"))

		f.addTopic("pad")
		f.wait(syncInterval)
		for _, n := range f.get().GetNotices() {
			n.Message = "edited for another caller"
		}
		require.Regexp(t, "topic pad: .*already exists here", noticeText(f.get().GetNotices()))
		require.Nil(t, f.stored("pad").Mirror)
	})
}

func TestAutomaticLettersAreSelectedWithTheirTopic(t *testing.T) {
	filter, err := fsm.NewNameFilter("topics", []string{"jobs", "__.*"})
	require.NoError(t, err)
	m := &fsm.Mirror{Topics: filter}
	require.True(t, selects(m, source.Topic{Name: "__dead.jobs"}))
	require.False(t, selects(m, source.Topic{Name: "__dead.other"}))
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.start("a")
		f.addTopic("__dead.a")
		f.editTopic("__dead.a", func(topic *sourcetest.Topic) { topic.Internal = true })
		f.wait(syncInterval)
		require.NotNil(t, f.stored("__dead.a"))
	})
}

func TestAutomaticLettersAreNotCopiedToAnotherTopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.start("a")
		_, err := f.group.Propose(t.Context(), fsm.NewCommand(&metav1.CreateTopic{Name: "local", Uuid: []byte{15: 9}, Partitions: 1}))
		require.NoError(t, err)
		for _, name := range []string{"local", "__dead.local", "new", "__dead.new"} {
			f.addTopic(name)
		}
		f.wait(syncInterval)
		require.Nil(t, f.stored("__dead.local"))
		require.NotNil(t, f.stored("__dead.new"))
	})
}

func TestKeepCopiesOnlyALongerRetention(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.addTopic("a", "retention.ms=5000")
		f.addTopic("b", "retention.ms=5000")
		f.addTopic("c", "retention.ms=5000", "cleanup.policy=compact")
		r := createRequest()
		r.Spec.Keep = true
		require.NoError(t, errorOf(f.Create(t.Context(), r)))
		f.editTopic("a", func(topic *sourcetest.Topic) {
			topic.Configs["retention.ms"], topic.Configs["retention.bytes"] = "1", "1"
		})
		f.editTopic("b", func(topic *sourcetest.Topic) { topic.Configs["retention.ms"] = "9000" })
		f.editTopic("c", func(topic *sourcetest.Topic) { topic.Configs["cleanup.policy"] = "delete" })
		f.wait(2 * syncInterval)
		for name, want := range map[string]int64{"a": 5000, "b": 9000, "c": -1} {
			c := f.stored(name).EffectiveConfig()
			require.Equal(t, []int64{want, -1}, []int64{c.RetentionMs, c.RetentionBytes}, name)
		}
		require.Contains(t, noticeText(f.get().GetNotices()), "config a: retention.ms remains 5000")

		require.NoError(t, errorOf(f.Reset(t.Context(), &streamhousev1.ResetMirrorRequest{Name: "old", Topics: []string{"a"}})))
		require.Equal(t, "1", f.stored("a").Config["retention.ms"])
	})
}

func TestTopicsWithoutTheirOriginAreOrphaned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.start("deleted", "kept", "recreated")
		f.src.DeleteTopic("deleted")
		f.addTopic("recreated", "retention.ms=1")
		f.wait(syncInterval + retryInterval)
		f.requireStates("orphaned", "mirroring", "orphaned")
		require.Equal(t, "-1", f.stored("recreated").Config["retention.ms"])
		require.Nil(t, f.topic("recreated").GetProgress().LagRecords)

		f.src.SetClusterID("other")
		f.addTopic("foreign")
		f.wait(syncInterval + retryInterval)
		f.requireStates("orphaned", "orphaned", "orphaned")
	})
}

func TestWeakEvidenceOrphansNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.start("a")
		f.src.DeleteTopic("a")
		f.wait(syncInterval) // One round misses the topic.
		f.setEnds("a", 0)
		f.wait(syncInterval)
		f.requireStates("mirroring")

		f.src.DeleteTopic("a")
		restore := editResponses(f, kmsg.Metadata, func(res *kmsg.MetadataResponse) {
			for i := range res.Topics {
				res.Topics[i].ErrorCode = kerr.TopicAuthorizationFailed.Code
			}
		})
		f.wait(3 * syncInterval)
		f.requireStates("mirroring")
		require.Contains(t, f.topic("a").GetMessage(), "lacks a permission")
		restore()
	})
}

func TestOneBrokerThatKnowsATopicOutweighsTheOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.start("a")
		f.withoutLeader(func() {
			var responses atomic.Int64
			editResponses(f, kmsg.Metadata, func(res *kmsg.MetadataResponse) {
				res.Brokers = append(res.Brokers, kmsg.MetadataResponseBroker{NodeID: 1, Host: res.Brokers[0].Host, Port: res.Brokers[0].Port})
				if len(res.Topics) > 0 && responses.Add(1) != 3 { // The listing and broker 0 come first.
					res.Topics[0].ErrorCode = kerr.UnknownTopicOrPartition.Code
				}
			})
			client, err := f.cfg.Sources.Get(f.mirror())
			require.NoError(t, err)
			listing, err := client.Metadata(t.Context())
			require.NoError(t, err)
			all := selectAll(f.group.View(), f.mirror())
			require.Empty(t, askAllBrokers(t.Context(), client, listing, all)["a"])
			require.NotEmpty(t, askAllBrokers(t.Context(), client, listing, all)["a"])
		})
	})
}
