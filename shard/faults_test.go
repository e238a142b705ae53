package shard

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/shard/group"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/segment"
)

// A failing object store delays uploads but nothing else, even while a node restarts. See s3-slowdown-death in
// docs/internals/traps.md.
func TestObjectStoreOutageOnlyDelaysUploads(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 2, nil)
		var mu sync.Mutex
		fail := true
		errDown := errors.New("down")
		n.shutDown()
		n.bucket.Before = func(_ context.Context, op, _ string) error {
			mu.Lock()
			defer mu.Unlock()
			if op == "PUT" && fail {
				return errDown
			}
			return nil
		}
		n.start()
		n.waitLeader()
		logs := map[uint64]values{}
		for i := range 20 {
			p := uint64(1 + i%2)
			n.write(p, 2, fmt.Sprintf("%d/", i), false)
			logs[p] = append(logs[p], fmt.Sprintf("%d/0", i), fmt.Sprintf("%d/1", i))
		}
		// The checkpoint must keep the batches that are not uploaded.
		n.checkpoint()
		n.restart()
		for p, want := range logs {
			n.requireLog(p, 0, want)
		}
		mu.Lock()
		fail = false
		mu.Unlock()
		n.waitUploaded()
		n.checkpoint()
		for p, want := range logs {
			n.requireLog(p, 0, want)
			part, _ := n.metadata.View().Partition(p)
			require.EqualValues(t, len(want), part.UploadedEnd)
			require.EqualValues(t, 0, part.Segments[0].BaseOffset)
		}
	})
}

// A leader does not delete records when their topic is missing from the metadata, which could be the result of a
// corrupt snapshot. See orphan-delete in docs/internals/traps.md.
func TestMissingTopicKeepsRecords(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 1, uploadOnDemand)
		n.write(1, 2, "a", true)
		n.write(1, 2, "b", false)
		want := values{"a0", "a1", "b0", "b1"}
		intact := n.metadata.state
		n.metadata.set(func(m *metadata) { m.state = newMetadata(t, 1, 0).state })
		n.restart()
		s := n.shard // the last poll may still run after Never returns
		require.Never(t, func() bool { return s.HighWatermark(1) != int64(len(want)) }, 3*sweepTick, 10*time.Millisecond)
		require.Len(t, n.objects(), 1)
		n.metadata.set(func(m *metadata) { m.state = intact })
		n.restart()
		n.waitUploaded()
		n.requireLog(1, 0, want)
	})
}

// crashBeforeCommit stops the node after it has uploaded an object but before the manifest lists the object. It returns
// the command that would have committed the object.
func (n *node) crashBeforeCommit() *metav1.Command {
	n.t.Helper()
	commit := make(chan *metav1.Command, 100)
	n.metadata.set(func(m *metadata) {
		m.before = func(cmd *metav1.Command) error {
			if cmd.GetCommitSegments() == nil {
				return nil
			}
			select {
			case commit <- cmd:
			default:
			}
			return context.DeadlineExceeded
		}
	})
	n.write(1, 2, "a", false)
	n.restart() // a new leader uploads inherited records immediately
	cmd := <-commit
	n.shutDown()
	n.metadata.set(func(m *metadata) { m.before = nil })
	return cmd
}

// If two leaders upload the same records, the manifest lists only the first commit, and neither leader overwrites the
// other's object. See zombie-upload in docs/internals/traps.md.
func TestStaleLeaderUpload(t *testing.T) {
	t.Parallel()
	for name, zombieFirst := range map[string]bool{"too late": false, "before the new leader": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				n := newNode(t, 1, uploadOnDemand)
				zombie := n.crashBeforeCommit()
				if zombieFirst {
					n.metadata.do(t, zombie)
				}
				n.start()
				n.waitLeader()
				n.waitUploaded()
				res, err := n.metadata.Propose(t.Context(), zombie)
				require.NoError(t, err)
				want := metav1.SegmentOutcome_SEGMENT_OUTCOME_STALE_BASE
				if zombieFirst {
					want = metav1.SegmentOutcome_SEGMENT_OUTCOME_ALREADY_COMMITTED
				}
				require.Equal(t, []metav1.SegmentOutcome{want}, res.GetSegments())
				require.Equal(t, zombieFirst, n.metadata.View().ObjectListed(zombie.GetCommitSegments().GetObject()))
				p, _ := n.metadata.View().Partition(1)
				require.Len(t, p.Segments, 1)
				n.checkpoint()
				n.restart()
				n.requireLog(1, 0, values{"a0", "a1"})
			})
		})
	}
}

// The manifest never refers to a missing object. An object that was never committed is valid on its own and has no
// effect. See half-a-pair in docs/internals/traps.md.
func TestUncommittedObjectHasNoEffect(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 1, uploadOnDemand)
		uncommitted := n.crashBeforeCommit().GetCommitSegments().GetObject()
		require.False(t, n.metadata.View().ObjectListed(uncommitted))
		attributes, err := n.bucket.Head(t.Context(), uncommitted)
		require.NoError(t, err)
		inspection, err := segment.Inspect(t.Context(), n.blocks, uncommitted, attributes.SizeBytes)
		require.NoError(t, err)
		require.Len(t, inspection.Segments, 1)

		var missing []string
		n.metadata.set(func(m *metadata) {
			m.before = func(cmd *metav1.Command) error {
				if c := cmd.GetCommitSegments(); c != nil {
					if _, err := n.bucket.Head(context.Background(), c.GetObject()); err != nil {
						missing = append(missing, c.GetObject())
					}
				}
				return nil
			}
		})
		n.start()
		n.waitLeader()
		n.write(1, 1, "b", true)
		n.waitUploaded()
		n.metadata.set(func(*metadata) { require.Empty(t, missing) })
		require.False(t, n.metadata.View().ObjectListed(uncommitted))
		n.requireLog(1, 0, values{"a0", "a1", "b0"})
	})
}

// If a PUT or a manifest commit succeeds but its response is lost, the object is neither deleted nor uploaded again
// under another name. See timeout-is-not-failure in docs/internals/traps.md.
func TestUploadWithLostResponse(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		lost := map[string]int{"put": 3, "list": 3}
		lose := func(what string) error {
			mu.Lock()
			defer mu.Unlock()
			if lost[what] == 0 {
				return nil
			}
			lost[what]--
			return context.DeadlineExceeded
		}
		n := newNode(t, 1, uploadOnDemand)
		n.shutDown()
		n.configure = func(c *Config) {
			uploadOnDemand(c)
			c.Uploads = object.WithRetry(n.bucket, object.RetryConfig{MinBackoff: time.Millisecond, MaxBackoff: time.Millisecond})
		}
		n.bucket.After = func(_ context.Context, op, _ string) error {
			if op != "PUT" {
				return nil
			}
			return lose("put")
		}
		n.metadata.set(func(m *metadata) {
			m.after = func(cmd *metav1.Command) error {
				if cmd.GetCommitSegments() == nil {
					return nil
				}
				return lose("list")
			}
		})
		n.start()
		n.waitLeader()
		want := values{}
		for i := range 3 {
			n.write(1, 1, fmt.Sprintf("%d/", i), true)
			want = append(want, fmt.Sprintf("%d/0", i))
		}
		require.Equal(t, map[string]int{"put": 0, "list": 0}, lost)
		for _, name := range n.objects() {
			require.True(t, n.metadata.View().ObjectListed(name), "an object was uploaded twice")
		}
		n.requireLog(1, 0, want)
	})
}

// An object is committed with one metadata command, regardless of how many partitions it contains. See
// one-commit-per-partition in docs/internals/traps.md.
func TestOneCommitPerObject(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const partitions = 50
		n := newNode(t, partitions, uploadOnDemand)
		commits := 0
		n.metadata.set(func(m *metadata) {
			m.before = func(cmd *metav1.Command) error {
				if cmd.GetCommitSegments() != nil {
					commits++
				}
				return nil
			}
		})
		for p := range uint64(partitions) {
			n.write(1+p, 1, "a", p == partitions-1)
		}
		n.waitUploaded()
		n.metadata.set(func(*metadata) { require.Len(t, n.objects(), commits) })
		require.LessOrEqual(t, commits, 2, "the small segments of all partitions share an object")
	})
}

// A batch whose entry only this replica has stored has no offset yet and cannot be read. See offsets-before-commit in
// docs/internals/traps.md.
func TestUncommittedEntryIsNotReadable(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 1, uploadOnDemand)
		n.write(1, 1, "a", true)
		committed := n.shard.Replica().Raft().LastIndex()
		n.shard.Replica().Raft().AddVoter("n2/B", "127.0.0.1:1/B", 0, 0) // this replica alone is no longer a quorum
		_, err := n.shard.Append(t.Context(), []AppendBatch{{PartitionID: 1, Topic: "t", Data: plainBatch(t, 1, "b")}}, false)
		require.ErrorIs(t, err, ErrUnknownOutcome)
		last, err := n.shard.Replica().Log(n.shard.Replica().Raft().LastIndex())
		require.NoError(t, err)
		require.Greater(t, last.Index, committed+1)
		require.Equal(t, raft.LogCommand, last.Type, "the batch is in the log")

		require.EqualValues(t, 1, n.shard.HighWatermark(1))
		_, err = n.shard.LeaderHighWatermark(1)
		require.Error(t, err)
		data, err := n.shard.Read(t.Context(), 1, 1, 1000)
		require.NoError(t, err)
		require.Empty(t, data)
		n.requireLog(1, 0, values{"a0"})
	})
}

// An entry that Raft accepted is never reported as not written, and an entry that Raft rejected is never reported as
// having an unknown outcome. See vague-error in docs/internals/traps.md.
func TestProposeErrorClassification(t *testing.T) {
	for err, maybeWritten := range map[error]bool{
		raft.ErrNotLeader: false, raft.ErrEnqueueTimeout: false, raft.ErrLeadershipTransferInProgress: false,
		raft.ErrLeadershipLost: true, raft.ErrRaftShutdown: true, raft.ErrAbortedByRestore: true, io.ErrUnexpectedEOF: true,
	} {
		got := proposeError(err)
		_, notWritten := errors.AsType[*NotLeaderError](got)
		require.Equal(t, maybeWritten, errors.Is(got, ErrUnknownOutcome), err)
		require.Equal(t, !maybeWritten, notWritten, err)
	}
}

// slowSink is a raft.SnapshotSink that calls onFirstWrite before its first write.
type slowSink struct {
	memorySink
	onFirstWrite func()
	once         sync.Once
}

func (s *slowSink) Write(b []byte) (int, error) {
	s.once.Do(s.onFirstWrite)
	return s.memorySink.Write(b)
}

// Entries are applied while a snapshot is written, and do not change it. See snapshot-stops-world in
// docs/internals/traps.md.
func TestSnapshotDoesNotBlockApply(t *testing.T) {
	m := populatedFSM(t)
	for seq := int32(1); seq < rememberedBatches; seq++ {
		m.append(70, 9, batchConfig{n: 1, id: 6, epoch: 2, seq: seq})
	}
	m.apply(encodeUploaded(75, []uploadedEnd{{9, rememberedBatches}}))
	want := persist(t, m)
	sn, err := m.fsm.Snapshot()
	require.NoError(t, err)
	change := func(seq int32) {
		m.append(80, 9, batchConfig{n: 1, id: 6, epoch: 2, seq: seq})
		m.append(80, 8, batchConfig{n: 1, id: -1})
		m.apply(encodeCommit(80, group.Commit{Group: "g", Offsets: []group.Offset{{PartitionID: 8, Offset: 2, Metadata: "other"}}}))
		m.apply(encodeDrop(80, []uint64{12}))
	}
	change(rememberedBatches)
	sink := &slowSink{onFirstWrite: func() {
		applied := make(chan struct{})
		go func() {
			defer close(applied)
			change(rememberedBatches + 1)
		}()
		select {
		case <-applied:
		case <-time.After(10 * time.Second):
			t.Error("Apply is blocked while the snapshot is written")
		}
	}}
	require.NoError(t, sn.Persist(sink))
	require.Equal(t, want, sink.Bytes())
	restored(t, sink.Bytes())
}
