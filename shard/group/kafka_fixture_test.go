package group

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/shard/group/classic"
)

const testRetention = 24 * time.Hour

// kafkaFixture is a coordinator with its own metadata, log and clock. Its helpers use the group "g".
type kafkaFixture struct {
	*Coordinator
	t     *testing.T
	meta  *fsm.State
	index uint64
	now   time.Time
	// deniedTopic is a topic that members may not read.
	deniedTopic string
	output      bytes.Buffer

	mu       sync.Mutex
	registry *Registry // guarded by mu
	entries  [][]byte  // guarded by mu; the entries of KindCommand
}

func newKafkaFixture(t *testing.T, level uint32) *kafkaFixture {
	t.Helper()
	f := &kafkaFixture{t: t, meta: fsm.New(), now: time.UnixMilli(1_800_000_000_000), registry: NewRegistry()}
	f.applyMetadata(&metav1.Command{Command: &metav1.Command_InitCluster{InitCluster: &metav1.InitCluster{ClusterId: "C1", ClusterName: "c", Shards: 1}}})
	f.setLevel(level)
	f.failOver()
	return f
}

func (f *kafkaFixture) applyMetadata(cmd *metav1.Command) {
	f.index++
	_, err := f.meta.Apply(f.index, cmd)
	require.NoError(f.t, err)
}

func (f *kafkaFixture) setLevel(level uint32) {
	f.applyMetadata(&metav1.Command{Command: &metav1.Command_SetFeatureLevel{SetFeatureLevel: &metav1.SetFeatureLevel{Level: level}}})
}

func (f *kafkaFixture) createTopic(name string, partitions uint32) []uint64 {
	uuid := fmt.Appendf(nil, "%016d", f.index)
	f.applyMetadata(&metav1.Command{Command: &metav1.Command_CreateTopic{CreateTopic: &metav1.CreateTopic{Name: name, Uuid: uuid, Partitions: partitions}}})
	topic, _ := f.meta.View().Topic(name)
	return topic.PartitionIDs
}

// createTrimmedTopic creates a topic in which the offsets below 10 are invalid, so that they can expire.
func (f *kafkaFixture) createTrimmedTopic(name string, partitions uint32) []uint64 {
	ids := f.createTopic(name, partitions)
	for _, id := range ids {
		f.trim(id, 10)
	}
	return ids
}

// trim uploads the records of an empty partition up to an offset, and deletes them.
func (f *kafkaFixture) trim(id uint64, offset int64) {
	f.applyMetadata(fsm.NewCommand(&metav1.CommitSegments{Object: fmt.Sprint(id, ".seg"), ObjectBytes: 1000, Segments: []*metav1.SegmentEntry{
		{PartitionId: id, EndOffset: offset, SizeBytes: 500, IndexPosition: 500, IndexBytes: 10},
	}}))
	f.applyMetadata(fsm.NewCommand(&metav1.TrimPartition{PartitionId: id, LogStartOffset: offset}))
}

func (f *kafkaFixture) deleteTopic(name string) {
	topic, _ := f.meta.View().Topic(name)
	f.applyMetadata(&metav1.Command{Command: &metav1.Command_DeleteTopic{DeleteTopic: &metav1.DeleteTopic{Name: name, Uuid: topic.UUID[:], TimeMs: 1}}})
}

func restoreRegistry(t *testing.T, items []*metav1.ShardSnapshotItem) *Registry {
	t.Helper()
	restored := NewRegistry()
	for _, item := range append(items, &metav1.ShardSnapshotItem{}) {
		_, err := restored.Restore(item)
		require.NoError(t, err)
	}
	return restored
}

// failOver replaces the coordinator with a new one that starts from a snapshot.
func (f *kafkaFixture) failOver() {
	f.registry = restoreRegistry(f.t, f.registry.Items(nil))
	requireSize(f.t, f.registry)
	f.Coordinator = NewCoordinator(f, f.meta.View, testRetention, slog.New(slog.NewTextHandler(&f.output, nil)))
	f.Lead(f.t.Context())
}

func (*kafkaFixture) Ready() error { return nil }

func (f *kafkaFixture) Read(read func(*Registry)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	read(f.registry)
}

func (f *kafkaFixture) Propose(_ context.Context, kind Kind, body []byte) (result Result, rejected, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if kind != KindCommand {
		commit, err := DecodeCommit(kind, body)
		return result, f.registry.Commit(f.now.UnixMilli(), &commit, nothingDropped), err
	}
	f.entries = append(f.entries, body)
	cmd, err := DecodeCommand(body)
	if cmd.Commit != nil {
		return result, f.registry.Commit(f.now.UnixMilli(), cmd.Commit, nothingDropped), err
	}
	if cmd.Copy != nil {
		return result, f.registry.Copy(f.now.UnixMilli(), cmd.Group, cmd.Copy, nothingDropped), err
	}
	result, rejected = f.registry.Apply(f.now.UnixMilli(), cmd)
	return result, rejected, err
}

func (f *kafkaFixture) tryHeartbeat(h ConsumerHeartbeat) (Result, error) {
	h.SessionTimeoutMs = 45_000
	return f.ConsumerHeartbeat(f.t.Context(), "g", &h, TopicAccess{
		Require: func(string) error { return nil }, Allows: func(topic string) bool { return topic != f.deniedTopic },
	})
}

// send sends the heartbeat h, followed by a second heartbeat that acknowledges the assignment.
func (f *kafkaFixture) send(h ConsumerHeartbeat) Result {
	f.t.Helper()
	a := must(f.t)(f.tryHeartbeat(h))
	return must(f.t)(f.tryHeartbeat(ConsumerHeartbeat{MemberID: h.MemberID, ClientID: h.ClientID, Epoch: a.Epoch, Owned: append([]uint64{}, a.Assigned...)}))
}

// poll sends a heartbeat that changes no field.
func (f *kafkaFixture) poll(member string) Result {
	f.t.Helper()
	return f.send(ConsumerHeartbeat{MemberID: member, Epoch: f.member(member).Epoch})
}

func (f *kafkaFixture) member(id string) Member {
	f.t.Helper()
	m, err := f.findConsumer("g", id, nil)
	require.NoError(f.t, err)
	return m
}

func (f *kafkaFixture) leave(member string) {
	f.t.Helper()
	require.NoError(f.t, f.LeaveConsumer(f.t.Context(), "g", classic.MemberRef{MemberID: member}, false))
}

// commitAs commits as a member in the given epoch. A non-member uses epoch -1.
func (f *kafkaFixture) commitAs(member string, epoch int32, offsets ...Offset) error {
	return f.CommitKafka(f.t.Context(), "g", classic.MemberRef{MemberID: member, Generation: epoch}, offsets)
}

// expireAfter advances the clock, fails over, deletes the expired offsets, and returns the partitions that still have
// an offset.
func (f *kafkaFixture) expireAfter(after time.Duration) (ids []uint64) {
	f.now = f.now.Add(after)
	f.failOver()
	f.expireGroups(f.t.Context(), f.now)
	for _, o := range f.registry.Offsets("g", nil) {
		ids = append(ids, o.PartitionID)
	}
	return ids
}
