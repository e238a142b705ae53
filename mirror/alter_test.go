package mirror

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/protobuf/encoding/prototext"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/mirror/source"
	"github.com/streamhouse/streamhouse/mirror/source/sourcetest"
)

// alter sends a request in the text format of protobufs.
func (f *fixture) alter(text string) (*streamhousev1.AlterMirrorResponse, error) {
	f.t.Helper()
	r := &streamhousev1.AlterMirrorRequest{}
	require.NoError(f.t, prototext.Unmarshal([]byte(`name: "old" `+text), r))
	return f.Alter(f.t.Context(), r)
}

func TestAlterAddsAndDeletesTopics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.start("logs", "orders")
		orders := f.stored("orders").UUID
		const exclude = `fields: "exclude_topics" spec {exclude_topics: "logs|pad"} `
		require.ErrorContains(t, errorOf(f.alter(exclude)), "--delete-topics")
		for _, dryRun := range []string{"dry_run: true", ""} {
			require.NotNil(t, f.stored("logs"))
			res, err := f.alter(exclude + "delete_topics: true " + dryRun)
			require.NoError(t, err)
			require.Equal(t, []string{"logs"}, res.GetDeletedTopics())
		}
		f.addTopic("pad") // This cluster has a topic of that name.
		f.wait(2 * syncInterval)
		require.Nil(t, f.stored("logs"))

		brokertest.RequireReason(t, reason.TopicExists, errorOf(f.alter(`fields: "exclude_topics"`)))
		res, err := f.alter(`fields: "exclude_topics" spec {exclude_topics: "pad"}`)
		require.NoError(t, err)
		require.Equal(t, []string{"logs"}, res.GetAddedTopics())
		f.requireStates("mirroring", "mirroring")
		require.Equal(t, orders, f.stored("orders").UUID)
	})
}

func TestAlterNeedsTheSourceOnlyForSomethingNew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.start("orders")
		const moved = `fields: "source" spec {source: "moved.test:9092"}`
		pool := source.NewPool(source.Dialer{Dial: f.src.Dial}) // It finds the source at every address.
		defer pool.Close()
		other := &fixture{t: t, Controller: New(Config{NodeID: "n2", Metadata: f.group, Commands: f.group, Sources: pool})}
		f.withoutLeader(func() {
			f.src.SetClusterID("other")
			require.ErrorIs(t, errorOf(other.alter(moved)), source.ErrOtherCluster)
			f.src.SetClusterID(sourcetest.ClusterID)
		})
		f.src.SetDown(true)
		for _, text := range []string{moved, `fields: "groups" spec {groups: ".*"}`, `fields: "exclude_groups"`, `fields: "acls" spec {acls: true}`} {
			brokertest.RequireReason(t, reason.MirrorSourceFailed, errorOf(other.alter(text)))
		}
		before := f.supervisorOf(f.mirror())
		require.NoError(t, errorOf(f.alter(`fields: ["max_bytes_per_second", "keep", "exclude_groups"]
			spec {max_bytes_per_second: 9 keep: true exclude_groups: [".*", "a"]}`)))
		require.EqualValues(t, 9, f.mirror().Spec.GetMaxBytesPerSecond())
		require.Equal(t, []string{".*"}, f.mirror().Spec.GetTopics())
		f.wait(time.Second)
		require.NotSame(t, before, f.supervisorOf(f.mirror()))

		require.ErrorContains(t, errorOf(f.alter(`fields: "keep"`)), "--delete-topics")
		require.NoError(t, errorOf(f.alter(`fields: "keep" delete_topics: true`)))
		f.src.SetDown(false)
		require.NoError(t, errorOf(other.alter(moved)))
	})
}

func TestAlterRejectsBadInput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.start("orders")
		before := f.mirror().Spec
		for text, want := range map[string]string{
			``:                 "must name a field",
			`fields: "color"`:  "no field",
			`fields: "topics"`: "must have a pattern",
			`fields: "topics" spec {topics: "(?!big).*"}`:                  "--exclude-topics",
			`fields: "secret" spec {secret: "missing"}`:                    "n1 cannot use it",
			`fields: "map_common_names" spec {map_common_names: true}`:     "requires acls",
			`fields: "principals" spec {principals {key: "a" value: "*"}}`: "invalid user",
			`fields: "principals" spec {principals {key: "*" value: "a"}}`: "a single principal",
		} {
			require.ErrorContains(t, errorOf(f.alter(text)), want)
		}
		require.Same(t, before, f.mirror().Spec)
	})
}

func TestPoolUsesTheLatestAddressForAnOlderView(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.start("orders")
		const added = "moved.test:9092"
		var dials atomic.Int32
		pool := source.NewPool(source.Dialer{Dial: func(ctx context.Context, addr string) (net.Conn, error) {
			if addr == added {
				dials.Add(1)
			}
			return f.src.Dial(ctx, addr)
		}})
		defer pool.Close()
		New(Config{Metadata: f.group, Sources: pool})
		old := f.mirror()
		first, err := pool.Get(old)
		require.NoError(t, err)

		a, err := newAlteration(selectAll(f.group.View(), old), &streamhousev1.AlterMirrorRequest{
			Fields: []string{"source"}, Spec: &streamhousev1.MirrorSpec{Source: []string{added}},
		})
		require.NoError(t, err)
		f.withoutLeader(func() {
			require.NoError(t, f.propose(t.Context(), a.change()))
			second, err := pool.Get(f.mirror())
			require.NoError(t, err)
			again, err := pool.Get(old)
			require.NoError(t, err)
			require.Same(t, second, again)
			require.NoError(t, errorOf(again.ClusterID(t.Context())))
			require.Positive(t, dials.Load())
			require.Error(t, errorOf(first.Request(t.Context(), kmsg.NewPtrMetadataRequest())))
		})
	})
}

func TestAllowingTakeoversNeedsItsFeatureLevelButNoSource(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const allow = `fields: "allow_takeover" spec {allow_takeover: "bill.*"}`
		f := newFixtureAt(t, fsm.FeatureLevelSafeDefaults-1)
		f.start("a")
		f.src.SetDown(true)
		brokertest.RequireReason(t, reason.FeatureLevelTooLow, errorOf(f.alter(allow)))
		f.group.SetFeatureLevel(t, fsm.FeatureLevelSafeDefaults)
		require.NoError(t, errorOf(f.alter(allow)))
		require.True(t, f.mirror().AllowTakeover.Match("billing"))
		require.Equal(t, []string{"bill.*"}, f.get().GetMirror().GetSpec().GetAllowTakeover())
	})
}
