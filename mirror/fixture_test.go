package mirror

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"
	"github.com/oklog/ulid/v2"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/goleak"
	"google.golang.org/grpc/test/bufconn"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/broker/registry"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/mirror/source"
	"github.com/streamhouse/streamhouse/mirror/source/sourcetest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fixture runs the controller of node n1 against a source in memory. The test plays the copier.
type fixture struct {
	*Controller
	t       *testing.T
	group   *testGroup
	src     *sourcetest.Server
	topics  map[string]*sourcetest.Topic
	metrics *prometheus.Registry
	logs    lineCounter
	// sourceRegistry, if set, accepts the connections to every address but the broker's.
	sourceRegistry *bufconn.Listener
}

// testGroup applies every command twice, as the metadata group may after a timeout.
type testGroup struct {
	*brokertest.Metadata
	leaderless atomic.Bool
	proposals  atomic.Int64
}

func (g *testGroup) Leader() (string, bool) {
	if g.leaderless.Load() {
		return "", false
	}
	return "n1", true
}

func (g *testGroup) Propose(ctx context.Context, cmd *metav1.Command) (*metav1.Result, error) {
	g.proposals.Add(1)
	if _, err := g.Metadata.Propose(ctx, cmd); err != nil {
		return nil, err
	}
	return g.Metadata.Propose(ctx, cmd)
}

type lineCounter struct{ atomic.Int64 }

func (c *lineCounter) Write(line []byte) (int, error) {
	c.Add(1)
	return len(line), nil
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	return newFixtureAt(t, fsm.FeatureLevel)
}

func newFixtureAt(t *testing.T, level uint32) *fixture {
	t.Helper()
	return newFixtureIn(t, &brokertest.Cluster{Meta: brokertest.NewMetadata(t)}, level)
}

// newFixtureIn needs a cluster with shards only if the mirror copies consumer groups.
func newFixtureIn(t *testing.T, c *brokertest.Cluster, level uint32) *fixture {
	t.Helper()
	f := &fixture{
		t: t, group: &testGroup{Metadata: c.Meta}, src: sourcetest.New(t),
		topics: make(map[string]*sourcetest.Topic), metrics: prometheus.NewPedanticRegistry(),
	}
	f.group.SetFeatureLevel(t, level)
	pool := source.NewPool(source.Dialer{Dial: f.dial})
	f.Controller = New(Config{
		NodeID: "n1", Metadata: f.group, Commands: f.group, Sources: pool, Registerer: f.metrics, Logger: slog.New(slog.NewTextHandler(&f.logs, nil)),
		MaxRecordBytes: 4 << 20, Router: c.Router,
		Registry: registry.New(registry.Config{
			Metadata: f.group, Auth: auth.New(auth.Config{Metadata: f.group}),
			AwaitMirror: func(ctx context.Context) error { return f.AwaitSchemas(ctx) },
		}),
	})
	done := make(chan error)
	go func() { done <- f.Run(t.Context()) }()
	t.Cleanup(func() {
		require.NoError(t, <-done)
		pool.Close()
		require.NoError(t, f.group.View().Check())
	})
	return f
}

// dial connects to the source. Every other address hangs.
func (f *fixture) dial(ctx context.Context, addr string) (net.Conn, error) {
	if addr == sourcetest.Addr {
		return f.src.Dial(ctx, addr)
	}
	if f.sourceRegistry != nil {
		return f.sourceRegistry.DialContext(ctx)
	}
	select {
	case <-ctx.Done():
	case <-f.t.Context().Done():
	}
	return nil, os.ErrDeadlineExceeded
}

// wait advances the virtual clock.
func (f *fixture) wait(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

// withoutLeader stops the supervisors while do runs, so that they lose their memory.
func (f *fixture) withoutLeader(do func()) {
	f.group.leaderless.Store(true)
	f.wait(time.Second)
	do()
	f.group.leaderless.Store(false)
	f.wait(time.Second)
}

// addTopic creates or recreates an empty topic with one partition and KEY=VALUE configs at the source.
func (f *fixture) addTopic(name string, configs ...string) {
	f.topics[name] = &sourcetest.Topic{
		ID: uuid.New(), Configs: make(map[string]string),
		Defaults: map[string]string{fsm.ConfigRetentionMs: "-1", fsm.ConfigCleanupPolicy: "delete"},
	}
	for _, config := range configs {
		key, value, _ := strings.Cut(config, "=")
		f.topics[name].Configs[key] = value
	}
	f.setEnds(name, 0)
}

func (f *fixture) editTopic(name string, edit func(*sourcetest.Topic)) {
	edit(f.topics[name])
	f.src.SetTopic(name, *f.topics[name])
}

// setEnds gives a topic of the source one partition for each end.
func (f *fixture) setEnds(name string, ends ...int64) {
	f.editTopic(name, func(topic *sourcetest.Topic) {
		topic.Partitions = nil
		for _, end := range ends {
			topic.Partitions = append(topic.Partitions, sourcetest.Partition{HighWatermark: end, LastStable: end})
		}
	})
}

// editResponses changes the source's responses to a kind of request until restore is called.
func editResponses[R kmsg.Response](f *fixture, key kmsg.Key, edit func(R)) (restore func()) {
	synctest.Wait()
	original := f.src.Handle(key, nil)
	f.src.Handle(key, func(req kmsg.Request) kmsg.Response {
		res := original(req)
		edit(res.(R))
		return res
	})
	return func() { f.src.Handle(key, original) }
}

func (f *fixture) denyConfigs() (restore func()) {
	return editResponses(f, kmsg.DescribeConfigs, func(res *kmsg.DescribeConfigsResponse) {
		for i := range res.Resources {
			res.Resources[i].ErrorCode = kerr.TopicAuthorizationFailed.Code
		}
	})
}

func createRequest() *streamhousev1.CreateMirrorRequest {
	spec := &streamhousev1.MirrorSpec{Source: []string{sourcetest.Addr}, Topics: []string{".*"}, ExcludeGroups: []string{".*"}}
	return &streamhousev1.CreateMirrorRequest{Name: "old", Spec: spec}
}

// start adds topics to the source, and mirrors all that it has.
func (f *fixture) start(topics ...string) {
	f.t.Helper()
	for _, name := range topics {
		f.addTopic(name)
	}
	r := createRequest()
	if f.group.View().FeatureLevel() < fsm.FeatureLevelMirrorChanges {
		r.Spec.ExcludeGroups = nil
	}
	require.NoError(f.t, errorOf(f.Create(f.t.Context(), r)))
	f.wait(1500 * time.Millisecond) // The test then acts between two polls.
}

// copyTo extends the copy of a partition with 100 bytes for each record.
func (f *fixture) copyTo(topic string, partition int, end int64) {
	f.t.Helper()
	p, _ := f.group.View().Partition(f.stored(topic).PartitionIDs[partition])
	size := uint64(end-p.NextBase()) * 100
	f.group.MustApply(f.t, fsm.NewCommand(&metav1.CommitSegments{
		Object: ulid.Make().String() + ".seg", ObjectBytes: size + 1, Shard: p.Shard, Segments: []*metav1.SegmentEntry{
			{PartitionId: p.ID, BaseOffset: p.NextBase(), EndOffset: end, SizeBytes: size, IndexPosition: size, IndexBytes: 1, Mirrored: true},
		},
	}))
	require.Equal(f.t, end, copiedEnds(f.group.View(), f.stored(topic))[partition])
}

// stored returns a topic of this cluster, or nil.
func (f *fixture) stored(name string) *fsm.Topic {
	topic, _ := f.group.View().Topic(name)
	return topic
}

func (f *fixture) mirror() *fsm.Mirror { return f.group.View().Mirrors()[0] }

func (f *fixture) get(topics ...string) *streamhousev1.GetMirrorResponse {
	f.t.Helper()
	res, err := f.Get(f.t.Context(), &streamhousev1.GetMirrorRequest{Name: "old", Topics: topics})
	require.NoError(f.t, err)
	return res
}

func (f *fixture) topic(name string) *streamhousev1.MirrorTopic {
	f.t.Helper()
	return f.get(name).GetTopics()[0]
}

// requireStates checks the states of all topics, in order of their names.
func (f *fixture) requireStates(want ...string) {
	f.t.Helper()
	var got []string
	for _, topic := range f.get().GetTopics() {
		got = append(got, topic.GetState())
	}
	require.Equal(f.t, want, got, "%v", f.get())
}

// gauge returns the sum of a metric's series, rounded down, or -1 if it has none.
func (f *fixture) gauge(name string) (sum int) {
	f.t.Helper()
	families, err := f.metrics.Gather()
	require.NoError(f.t, err)
	for _, family := range families {
		if family.GetName() == "streamhouse_mirror_"+name {
			for _, m := range family.GetMetric() {
				sum += int(m.GetGauge().GetValue())
			}
			return sum
		}
	}
	return -1
}

func errorOf(_ any, err error) error { return err }

func noticeText(list []*streamhousev1.MirrorNotice) string {
	var b strings.Builder
	for _, n := range list {
		fmt.Fprintf(&b, "%s %s: %s\n", n.GetKind(), n.GetName(), n.GetMessage())
	}
	return b.String()
}
