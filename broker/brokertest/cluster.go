// Package brokertest provides a cluster of three nodes in one process, for testing the broker and related packages.
// Its shards are real. Their leaders, followers and uploads are simulated.
package brokertest

import (
	"strconv"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/cluster/replica"
	"github.com/streamhouse/streamhouse/cluster/transport"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/buffers"
	"github.com/streamhouse/streamhouse/internal/fitness"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/storage/page/pagetest"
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

	faults       sync.Map // fitness.Causes by node id
	queues       routing.QueueNode
	fencing      atomic.Bool  // set while Fence runs a move
	transactions atomic.Int32 // numbers the transactions of Script
}

// NewCluster returns a cluster. If replicas is set, n1 has a replica of each shard.
func NewCluster(t *testing.T, replicas bool) *Cluster {
	t.Helper()
	buffers.PoisonReleased()
	c := &Cluster{
		Meta: NewMetadata(t), Shards: []*Shard{newShard("n1/r"), newShard("n2/r")}, Local: &Replicas{replicas: make(map[uint32]routing.Replica)},
		Peers: Peers{"n2": NewPeer("n2"), "n3": NewPeer("n3")}, History: &History{Logs: make(map[string][]record.Batch), Errs: make(map[string]error)},
	}
	c.History.Pages, c.History.PageStore = pagetest.NewCache(t)
	if !replicas {
		c.Shards[0].LeaderID = "n3/r"
	}
	for n, s := range c.Shards {
		c.start(t, uint32(n), nil)
		if replicas {
			c.Local.Add(uint32(n), s.ReplicaOn("n1"))
		}
		for _, p := range c.Peers {
			p.Shards[uint32(n)] = s.ReplicaOn(p.Node)
		}
	}
	var err error
	c.Router, err = routing.New(routing.Config{NodeID: "n1", View: c.Meta.View, Replicas: c.Local, Peers: c.Peers, Fitness: c.Fitness})
	require.NoError(t, err)
	return c
}

// SetFaults replaces the faults that a node announces.
func (c *Cluster) SetFaults(nodeID string, faults ...fitness.Cause) {
	c.faults.Store(nodeID, fitness.Of(faults...))
}

// Fitness returns what a node announces.
func (c *Cluster) Fitness(nodeID string) fitness.State {
	stored, _ := c.faults.Load(nodeID)
	faults, _ := stored.(fitness.Causes)
	return fitness.State{Known: nodeID != "", Faults: faults}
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
	s := c.shardOf(t, id)
	c.commitSegment(t, name, id, s.Batches(t, id), end)
	s.Set(func() {
		s.uploaded[id] = end
		for _, node := range []string{"n1", "n2", "n3"} {
			s.LocalLogStart[node] = end
		}
	})
}

// Restore uploads the batches of each partition id, and replaces the shards with empty ones that continue after them, as
// in a recovery. Unlike a shard's log, the batches may have gaps.
func (c *Cluster) Restore(t *testing.T, partitions map[uint64][]record.Batch) {
	t.Helper()
	for id, batches := range partitions {
		c.commitSegment(t, "restored-"+strconv.FormatUint(id, 10), id, batches, batches[len(batches)-1].NextOffset())
	}
	view := c.Meta.recoveredView(t)
	for _, s := range c.Shards {
		s.stop()
		c.start(t, s.Number(), view)
	}
}

// commitSegment stores the batches between a partition's uploaded end and end as an object, and adds it to the manifest.
func (c *Cluster) commitSegment(t *testing.T, name string, id uint64, batches []record.Batch, end int64) {
	t.Helper()
	p, ok := c.Meta.latest().Partition(id)
	require.True(t, ok)
	var stored []record.Batch
	var maxMs, maxDataMs int64
	for _, b := range batches {
		if b.BaseOffset() >= p.UploadedEnd && b.NextOffset() <= end {
			stored = append(stored, b)
			maxMs = max(maxMs, b.MaxTimestamp())
			if !b.Control() {
				maxDataMs = max(maxDataMs, b.MaxTimestamp())
			}
		}
	}
	c.History.mu.Lock()
	c.History.Logs[name] = stored
	c.History.mu.Unlock()
	c.Meta.MustApply(t, fsm.NewCommand(&metav1.CommitSegments{
		Object: name, ObjectBytes: 1000, Shard: p.Shard, TimeMs: 2,
		Segments: []*metav1.SegmentEntry{{
			PartitionId: id, BaseOffset: p.UploadedEnd, EndOffset: end, SizeBytes: 500, MaxTimestampMs: maxMs, IndexPosition: 500, IndexBytes: 10,
			Transactions: c.listTransactions(name, c.Shards[p.Shard].abortedAt(id, p.UploadedEnd, end, end)), MarkerLeadMs: maxMs - maxDataMs,
		}},
	}))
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
	_, done := c.shardOf(t, id).beginWrite(t)
	defer done()
	for _, v := range values {
		c.StoreBatch(t, id, RawBatch(t, record.BuilderConfig{ProducerID: -1}, v))
	}
}

// StoreBatch appends a batch to a partition.
func (c *Cluster) StoreBatch(t *testing.T, id uint64, b record.Batch) {
	t.Helper()
	s := c.shardOf(t, id)
	ctx, done := s.beginWrite(t)
	defer done()
	s.store(ctx, t, shard.AppendBatch{PartitionID: id, Data: b})
}

func (c *Cluster) shardOf(t *testing.T, id uint64) *Shard {
	t.Helper()
	p, ok := c.Meta.latest().Partition(id)
	require.True(t, ok)
	return c.Shards[p.Shard]
}
