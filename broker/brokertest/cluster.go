// Package brokertest provides an in-memory cluster of three nodes for testing the broker and related packages.
package brokertest

import (
	"testing"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/cluster/replica"
	"github.com/streamhouse/streamhouse/cluster/transport"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/storage/record"
)

// Cluster is a cluster with three nodes and two shards, as seen from node n1.
type Cluster struct {
	Meta    *Metadata
	Shards  []*Shard  // led by n1 and n2
	Local   *Replicas // the replicas on n1
	Peers   Peers
	History *History
	Router  *routing.Router
}

// NewCluster returns a cluster. If replicas is set, n1 has a replica of each shard.
func NewCluster(t *testing.T, replicas bool) *Cluster {
	t.Helper()
	c := &Cluster{
		Meta: NewMetadata(t), Shards: []*Shard{NewShard("n1/r"), NewShard("n2/r")}, Local: &Replicas{replicas: make(map[uint32]routing.Replica)},
		Peers: Peers{"n2": NewPeer("n2"), "n3": NewPeer("n3")}, History: &History{Logs: make(map[string]*Log), Errs: make(map[string]error)},
	}
	if !replicas {
		c.Shards[0].LeaderID = "n3/r"
	}
	for n, s := range c.Shards {
		s.KafkaGroups = newCoordinator(c.Meta.View)
		if replicas {
			c.Local.Add(uint32(n), s.ReplicaOn("n1"))
		}
		for _, p := range c.Peers {
			p.Shards[uint32(n)] = s.ReplicaOn(p.Node)
		}
	}
	var err error
	c.Router, err = routing.New(routing.Config{NodeID: "n1", View: c.Meta.View, Replicas: c.Local, Peers: c.Peers})
	require.NoError(t, err)
	return c
}

// Status returns the replica status of a node that has only a metadata replica. The metadata group's configuration
// still includes a previous replica of n3.
func (c *Cluster) Status(g transport.Group) (*replica.Status, error) {
	if g == transport.Metadata {
		s := &replica.Status{}
		for _, id := range []string{"n1/m", "n2/m", "n3/m", "n3/replaced"} {
			s.Servers = append(s.Servers, replica.Server{ReplicaID: id, Voter: true})
		}
		return s, nil
	}
	return nil, reason.New(reason.ShardNotFound, "no replica")
}

// Coordinator returns the shard that coordinates a consumer group.
func (c *Cluster) Coordinator(t *testing.T, group string) uint32 {
	t.Helper()
	number, ok := c.Meta.View().GroupShard(group)
	require.True(t, ok)
	return number
}

// RequireReason checks the reason of an error, and returns its metadata.
func RequireReason(t *testing.T, want reason.Reason, err error) map[string]string {
	t.Helper()
	require.Error(t, err)
	e := reason.Of(err)
	require.Equal(t, want.String(), e.Reason.String(), "%s", err)
	return e.Metadata
}

// Upload moves a partition's records below end into the object "one", and truncates them from every replica's log.
func (c *Cluster) Upload(t *testing.T, id uint64, end int64) {
	t.Helper()
	c.UploadAs(t, "one", id, end)
}

// UploadAs is like Upload, but uses the given object name.
func (c *Cluster) UploadAs(t *testing.T, name string, id uint64, end int64) {
	t.Helper()
	p, ok := c.Meta.State.View().Partition(id)
	require.True(t, ok)
	s := c.Shards[p.Shard]
	l := &Log{}
	var maxMs, maxDataMs int64
	for _, b := range s.Logs[id].Batches {
		if b.BaseOffset() >= p.UploadedEnd && b.NextOffset() <= end {
			l.Batches = append(l.Batches, b)
			maxMs = max(maxMs, b.MaxTimestamp())
			if !b.Control() {
				maxDataMs = max(maxDataMs, b.MaxTimestamp())
			}
		}
	}
	c.History.mu.Lock()
	c.History.Logs[name] = l
	c.History.mu.Unlock()
	c.Meta.MustApply(t, &metav1.Command{Command: &metav1.Command_CommitSegments{CommitSegments: &metav1.CommitSegments{
		Object: name, ObjectBytes: 1000, Shard: p.Shard, TimeMs: 2,
		Segments: []*metav1.SegmentEntry{{
			PartitionId: id, BaseOffset: p.UploadedEnd, EndOffset: end, SizeBytes: 500, MaxTimestampMs: maxMs, IndexPosition: 500, IndexBytes: 10,
			Transactions: c.listTransactions(name, s.Logs[id], p.UploadedEnd, end), MarkerLeadMs: maxMs - maxDataMs,
		}},
	}}})
	s.Set(func() {
		s.Logs[id].uploaded = end
		for _, node := range []string{"n1", "n2", "n3"} {
			s.LocalLogStart[node] = end
		}
	})
}

// RawBatch returns a record batch with the given values.
func RawBatch(t *testing.T, c record.BuilderConfig, values ...string) []byte {
	t.Helper()
	bl := record.NewBuilder(c)
	for _, v := range values {
		bl.Append(record.Record{TimestampMs: 5, Value: []byte(v)})
	}
	b, err := bl.Build()
	require.NoError(t, err)
	return append([]byte(nil), b...)
}

// Store appends each value to a partition as a single-record batch.
func (c *Cluster) Store(t *testing.T, id uint64, values ...string) {
	t.Helper()
	p, ok := c.Meta.State.View().Partition(id)
	require.True(t, ok)
	s := c.Shards[p.Shard]
	for _, v := range values {
		batch := RawBatch(t, record.BuilderConfig{ProducerID: -1}, v)
		s.Set(func() { s.storeLocked(id, batch) })
	}
}
