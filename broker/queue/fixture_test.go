package queue

import (
	"context"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/share"
	"github.com/streamhouse/streamhouse/storage/record"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const (
	accept  = streamhousev1.SettleAction_SETTLE_ACTION_ACCEPT
	release = streamhousev1.SettleAction_SETTLE_ACTION_RELEASE
	reject  = streamhousev1.SettleAction_SETTLE_ACTION_REJECT
	renew   = streamhousev1.SettleAction_SETTLE_ACTION_RENEW
)

type (
	configs    = map[string]string
	deliveries = []*streamhousev1.Delivery
)

// fixture is the Service of node n1, on a virtual clock. Partition i of the topic "jobs" is in shard i and has the id
// ids[i]. The helpers use the queue "q", which each test creates.
type fixture struct {
	*Service
	*brokertest.Cluster
	t       *testing.T
	jobs    *fsm.Topic
	ids     []uint64
	metrics *prometheus.Registry
	metered atomic.Int64
}

// remotely runs a test on a node without replicas.
func remotely(t *testing.T, test func(*testing.T, *fixture)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { test(t, newFixture(t, false)) })
}

// onLeader runs a test on a node that leads both shards.
func onLeader(t *testing.T, test func(*testing.T, *fixture)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, true)
		f.setLeader(1, "n1/r")
		test(t, f)
	})
}

func everywhere(t *testing.T, test func(*testing.T, *fixture)) {
	t.Helper()
	t.Run("remote", func(t *testing.T) { remotely(t, test) })
	t.Run("leader", func(t *testing.T) { onLeader(t, test) })
}

func newFixture(t *testing.T, replicas bool) *fixture {
	t.Helper()
	f := &fixture{Cluster: brokertest.NewCluster(t, replicas), t: t, metrics: prometheus.NewRegistry()}
	f.jobs = f.Meta.CreateTopic(t, "jobs", 2, nil)
	f.ids = f.jobs.PartitionIDs
	f.Meta.FinishUpgrade(t)
	b, err := broker.New(broker.Config{
		NodeID: "n1", Metadata: f.Meta, Commands: f.Meta, Router: f.Router, History: f.History, Auth: auth.New(auth.Config{Metadata: f.Meta}),
		Metrics: broker.NewMetrics(f.metrics), CountBytes: func(_ uint64, bytes int) { f.metered.Add(int64(bytes)) },
	})
	require.NoError(t, err)
	f.Service = New(Config{NodeID: "n1", Metadata: f.Meta, Commands: f.Meta, Router: f.Router, Broker: b})
	f.ServeQueues(f.Service)
	t.Cleanup(f.Wait)
	return f
}

// ctx returns the context of an anonymous client.
func (f *fixture) ctx() context.Context {
	return auth.WithCall(f.t.Context(), auth.NewCaller(&net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}, false, nil), "")
}

func (f *fixture) operator() context.Context {
	return auth.WithCall(f.t.Context(), auth.SocketCaller(), "")
}

func (f *fixture) enforce(acls ...access.ACL) {
	f.t.Helper()
	require.NoError(f.t, f.auth.Admin().CreateUser(f.operator(), "root", true))
	require.NoError(f.t, f.auth.Admin().SetMode(f.operator(), access.Enforce))
	f.grant(acls...)
}

func (f *fixture) grant(acls ...access.ACL) {
	f.t.Helper()
	_, err := f.auth.Admin().ChangeACLs(f.operator(), nil, acls)
	require.NoError(f.t, err)
}

func (f *fixture) revoke(acls ...access.ACL) {
	_, err := f.auth.Admin().ChangeACLs(f.operator(), acls, nil)
	assert.NoError(f.t, err)
}

var readQueue = access.ACL{User: access.Anonymous, Operation: access.Read, Type: access.Groups, Name: "q"}

func readTopic(name string) access.ACL {
	return access.ACL{User: access.Anonymous, Operation: access.Read, Type: access.Topics, Name: name}
}

func (f *fixture) limitConsumers(bytesPerSecond float64) {
	f.t.Helper()
	quota := access.Quota{User: access.DefaultUser, Kind: access.ConsumeBytes, PerSecond: bytesPerSecond}
	require.NoError(f.t, f.auth.Admin().SetQuotas(f.operator(), []access.Quota{quota}))
}

func (f *fixture) setLeader(shard int, replicaID string) {
	f.Shards[shard].Set(func() { f.Shards[shard].LeaderID = replicaID })
}

// advance moves the clock, and lets the background tasks finish.
func (f *fixture) advance(d time.Duration) {
	f.t.Helper()
	require.NoError(f.t, pause.For(f.t.Context(), d))
	synctest.Wait()
}

// storeMany appends one batch of n records.
func (f *fixture) storeMany(id uint64, n int) {
	f.t.Helper()
	f.StoreBatch(f.t, id, brokertest.RawBatch(f.t, record.BuilderConfig{ProducerID: -1}, slices.Repeat([]string{"job"}, n)...))
}

func (f *fixture) storeRecords(id uint64, records ...record.Record) {
	f.t.Helper()
	bl := record.NewBuilder(record.BuilderConfig{ProducerID: -1})
	for _, r := range records {
		bl.Append(r)
	}
	b, err := bl.Build()
	require.NoError(f.t, err)
	f.StoreBatch(f.t, id, b)
}

func (f *fixture) deleteBefore(id uint64, offset int64) {
	f.t.Helper()
	f.Upload(f.t, id, offset)
	f.Meta.MustApply(f.t, fsm.NewCommand(&metav1.TrimPartition{PartitionId: id, LogStartOffset: offset}))
}

func (f *fixture) tryReceive(n int32, wait time.Duration) (deliveries, error) {
	res, err := f.Receive(f.ctx(), &streamhousev1.ReceiveRequest{Queue: "q", MaxRecords: n, MaxWaitMs: wait.Milliseconds()})
	return res.GetDeliveries(), err
}

// receive returns up to n records, and waits a second for the first.
func (f *fixture) receive(n int32) deliveries {
	f.t.Helper()
	got, err := f.tryReceive(n, time.Second)
	require.NoError(f.t, err)
	return got
}

// drain receives until there are no more records.
func (f *fixture) drain() (all deliveries) {
	f.t.Helper()
	for got := f.receive(1000); len(got) > 0; got = f.receive(1000) {
		all = append(all, got...)
	}
	return all
}

func settleRequest(action streamhousev1.SettleAction, all deliveries) *streamhousev1.SettleRequest {
	req := &streamhousev1.SettleRequest{Queue: "q"}
	for _, d := range all {
		req.Settlements = append(req.Settlements, &streamhousev1.Settlement{Receipt: d.GetReceipt(), Action: action})
	}
	return req
}

// trySettle returns the reason of each result.
func (f *fixture) trySettle(action streamhousev1.SettleAction, all deliveries) (reasons []reason.Reason) {
	f.t.Helper()
	res, err := f.Settle(f.ctx(), settleRequest(action, all))
	require.NoError(f.t, err)
	for _, r := range res.GetResults() {
		reasons = append(reasons, reason.Reason(r.GetError().GetReason()))
	}
	return reasons
}

func (f *fixture) mustSettle(action streamhousev1.SettleAction, all deliveries) {
	f.t.Helper()
	require.Equal(f.t, make([]reason.Reason, len(all)), f.trySettle(action, all))
}

func (f *fixture) stats(id uint64) share.Stats {
	f.t.Helper()
	synctest.Wait()
	p, _ := f.Meta.View().Partition(id)
	stats, err := f.Shards[p.Shard].Queues().Stats(f.t.Context(), share.Key{Group: "q", PartitionID: id}, 0)
	require.NoError(f.t, err)
	return stats
}

// counted returns the sum of a core metric's series for the queue whose second label, the topic or the error type, has a value.
func (f *fixture) counted(name, value string) (n int) {
	f.t.Helper()
	ctx, cancel := context.WithTimeout(f.t.Context(), time.Second)
	defer cancel()
	require.NoError(f.t, f.broker.Run(ctx)) // resolves the label
	families, err := f.metrics.Gather()
	require.NoError(f.t, err)
	for _, family := range families {
		for _, m := range family.GetMetric() {
			if family.GetName() == name && m.GetLabel()[0].GetValue() == "q" && m.GetLabel()[1].GetValue() == value {
				n += int(m.GetCounter().GetValue())
			}
		}
	}
	return n
}

func offsetsOf(all deliveries) (offsets []int64) {
	for _, d := range all {
		offsets = append(offsets, d.GetRecord().GetOffset())
	}
	return offsets
}

func countsOf(all deliveries) (counts []int32) {
	for _, d := range all {
		counts = append(counts, d.GetDeliveryCount())
	}
	return counts
}

func errorOf(_ any, err error) error { return err }
