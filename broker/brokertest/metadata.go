package brokertest

import (
	"bytes"
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/cluster/metadata"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// Metadata is a metadata group whose view may lag behind the commits.
type Metadata struct {
	mu       sync.Mutex
	State    *fsm.State
	index    uint64
	visible  *fsm.View
	changed  chan struct{}
	Lag      bool  // commits become visible only at the next barrier
	Down     error // if set, Barrier and Propose return it
	Hangs    bool  // Barrier waits until its context is done, as it does without a quorum
	Barriers int
	LeaderID string
	onView   func() // see OnView
}

// NewMetadata returns the metadata of a new cluster.
func NewMetadata(t *testing.T) *Metadata {
	t.Helper()
	m := &Metadata{State: fsm.New(), changed: make(chan struct{}), LeaderID: "n1"}
	m.visible = m.State.View()
	m.MustApply(t, fsm.NewCommand(&metav1.InitCluster{
		ClusterId: "c1", ClusterName: "test", Shards: 2, ObjectStore: "file:///x", TimeMs: 1,
	}))
	for _, id := range []string{"n1", "n2", "n3"} {
		m.MustApply(t, fsm.NewCommand(&metav1.RegisterNode{
			NodeId: id, Incarnation: "i" + id, MetadataReplicaId: id + "/m", RaftAddr: id + ":7000", GrpcAddr: id + ":50051",
			HttpAddr: id + ":8080", GossipAddr: id + ":7946", FeatureLevel: fsm.FeatureLevel, TimeMs: 1,
		}))
	}
	for n := range uint32(2) {
		m.MustApply(t, fsm.NewCommand(&metav1.CreateShard{
			Shard: n, Replica: newReplica("n1"),
		}))
		m.MustApply(t, fsm.NewCommand(&metav1.NoteReplica{
			Shard: n, ReplicaId: "n1/r", State: metav1.ReplicaState_REPLICA_STATE_STARTED,
		}))
		sh, _ := m.State.View().Shard(n)
		m.MustApply(t, fsm.NewCommand(&metav1.SetShardReplicas{
			Shard: n, Version: sh.Version, Replicas: []*metav1.Replica{newReplica("n1"), newReplica("n2"), newReplica("n3")},
		}))
	}
	m.CreateTopic(t, "pad", 1, nil) // uses id 1, so that the next topic's partition 0 is in shard 0
	return m
}

func newReplica(node string) *metav1.Replica {
	return &metav1.Replica{ReplicaId: node + "/r", NodeId: node, State: metav1.ReplicaState_REPLICA_STATE_NEW}
}

// MustApply applies a command and fails the test if it is rejected.
func (m *Metadata) MustApply(t *testing.T, cmd *metav1.Command) *metav1.Result {
	t.Helper()
	res, err := m.Propose(t.Context(), cmd)
	require.NoError(t, err)
	return res
}

// FinishUpgrade raises the cluster to the newest feature level.
func (m *Metadata) FinishUpgrade(t *testing.T) {
	t.Helper()
	m.SetFeatureLevel(t, fsm.FeatureLevel)
}

// SetFeatureLevel raises the cluster to a feature level.
func (m *Metadata) SetFeatureLevel(t *testing.T, level uint32) {
	t.Helper()
	m.MustApply(t, fsm.NewCommand(&metav1.SetFeatureLevel{Level: level}))
}

// CreateTopic creates a topic.
func (m *Metadata) CreateTopic(t *testing.T, name string, partitions uint32, config map[string]string) *fsm.Topic {
	t.Helper()
	uuid := make([]byte, 16)
	copy(uuid, name)
	uuid[15] = 1
	m.MustApply(t, fsm.NewCommand(&metav1.CreateTopic{
		Name: name, Uuid: uuid, Partitions: partitions, Config: config, TimeMs: 1,
	}))
	topic, ok := m.State.View().Topic(name)
	require.True(t, ok)
	return topic
}

// DeleteTopic deletes a topic and returns it.
func (m *Metadata) DeleteTopic(t *testing.T, name string) *fsm.Topic {
	t.Helper()
	topic, ok := m.State.View().Topic(name)
	require.True(t, ok)
	m.MustApply(t, fsm.NewCommand(&metav1.DeleteTopic{Name: name, Uuid: topic.UUID[:], TimeMs: 2}))
	return topic
}

// TrashTopic moves a topic to the trash for an hour, and returns it as it was.
func (m *Metadata) TrashTopic(t *testing.T, name string) *fsm.Topic {
	t.Helper()
	topic, ok := m.latest().Topic(name)
	require.True(t, ok)
	c := topic.DeleteCommand(time.Now().UnixMilli())
	c.ExpiresMs = c.GetTimeMs() + time.Hour.Milliseconds()
	m.MustApply(t, fsm.NewCommand(c))
	return topic
}

// RecreateTopic replaces a topic with a new incarnation, which it returns.
func (m *Metadata) RecreateTopic(t *testing.T, name string, partitions int32) *fsm.Topic {
	t.Helper()
	id := m.DeleteTopic(t, name).UUID
	id[15]++
	m.MustApply(t, fsm.NewCommand(&metav1.CreateTopic{Name: name, Uuid: id[:], Partitions: uint32(partitions), TimeMs: 2}))
	topic, _ := m.State.View().Topic(name)
	return topic
}

// SimulateRecovery replaces the metadata with the state after a cluster recovery.
func (m *Metadata) SimulateRecovery(t *testing.T) {
	t.Helper()
	m.mu.Lock()
	defer m.mu.Unlock()
	var snapshot bytes.Buffer
	require.NoError(t, fsm.WriteSnapshot(m.recoveredView(t), &snapshot))
	require.NoError(t, m.State.Restore(&snapshot))
	m.publishLocked()
}

func (m *Metadata) recoveredView(t *testing.T) *fsm.View {
	t.Helper()
	v, _, err := fsm.Recover(&fsm.Recovery{ID: "01R", Base: m.State.View(), ClusterID: "c1", ClusterName: "test", Shards: 2})
	require.NoError(t, err)
	return v
}

// View implements locate.Metadata.
func (m *Metadata) View() *fsm.View {
	m.mu.Lock()
	view, hook := m.visible, m.onView
	m.onView = nil
	m.mu.Unlock()
	if hook != nil {
		hook()
	}
	return view
}

// latest returns the committed state, even if the view lags.
func (m *Metadata) latest() *fsm.View {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.State.View()
}

// OnView makes the next View call run f. That call returns the view from before f ran.
func (m *Metadata) OnView(f func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.onView = f
}

// ViewOf returns a view function for a cluster with the given topics and the topic "pad".
func ViewOf(t *testing.T, topics ...string) func() *fsm.View {
	t.Helper()
	m := NewMetadata(t)
	for _, name := range topics {
		m.CreateTopic(t, name, 1, nil)
	}
	return m.View
}

// Watch implements host.Metadata.
func (m *Metadata) Watch() <-chan struct{} {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.changed
}

func (m *Metadata) publishLocked() {
	m.visible = m.State.View()
	close(m.changed)
	m.changed = make(chan struct{})
}

// Barrier implements locate.Metadata.
func (m *Metadata) Barrier(ctx context.Context) error {
	if m.Hangs {
		<-ctx.Done()
		return errors.Join(metadata.ErrNoLeader, ctx.Err())
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.Barriers++
	if m.Down != nil {
		return m.Down
	}
	m.publishLocked()
	return ctx.Err()
}

// Propose applies a command. It lets Metadata serve as a metadata.Proposer.
func (m *Metadata) Propose(_ context.Context, cmd *metav1.Command) (*metav1.Result, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.Down != nil {
		return nil, m.Down
	}
	m.index++
	res, err := m.State.Apply(m.index, cmd)
	if err != nil {
		return nil, err
	}
	if rej := res.GetRejection(); rej != nil {
		return nil, &fsm.Rejection{Reason: reason.Reason(rej.GetReason()), Message: rej.GetMessage(), Field: rej.GetField()}
	}
	if !m.Lag {
		m.publishLocked()
	}
	return res, nil
}

// Leader implements locate.Metadata.
func (m *Metadata) Leader() (string, bool) { return m.LeaderID, m.LeaderID != "" }

// Replicas holds the replicas on the broker's node.
type Replicas struct {
	mu       sync.Mutex
	replicas map[uint32]routing.Replica // guarded by mu
}

// Local implements routing.Replicas.
func (f *Replicas) Local(n uint32) (routing.Replica, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	l, ok := f.replicas[n]
	return l, ok
}

// Add gives the node a replica of a shard.
func (f *Replicas) Add(n uint32, l routing.Replica) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.replicas[n] = l
}

// Remove takes the replica of a shard from the node.
func (f *Replicas) Remove(n uint32) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.replicas, n)
}

// SimulateRestart simulates a node that has just started and has no metadata until the next barrier.
func (m *Metadata) SimulateRestart() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.Lag, m.visible = true, fsm.New().View()
}

// CaughtUp implements auth.Metadata.
func (m *Metadata) CaughtUp() bool { return true }

// SetDown sets Down while requests may be running.
func (m *Metadata) SetDown(err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.Down = err
}
