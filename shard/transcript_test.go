package shard

import (
	"bufio"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"hash"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/shard/group"
	"github.com/streamhouse/streamhouse/shard/txn"
)

// Replicas of two releases apply the same log during an upgrade, so the results of entries, the snapshots and the state
// that a move hands over must not change. Update the digests only together with the generator or an error's text.
func TestRandomLogsKeepTheirResults(t *testing.T) {
	var digests []byte
	for seed := range uint64(20) {
		tr := &transcript{
			t: t, rng: rand.New(rand.NewPCG(seed, 0)), digest: sha256.New(),
			shards: [2]*testFSM{newTestFSM(t), newTestFSM(t)}, partitionShard: make(map[uint64]int),
		}
		tr.snapshots = bufio.NewWriterSize(tr.digest, 1<<20)
		for id := range uint64(12) {
			tr.move(id + 1)
		}
		digests = fmt.Appendf(digests, "seed %d: %x\n", seed, tr.digest.Sum(nil))
	}
	require.Equal(t, string(golden(t, "testdata/random-logs.golden", digests)), string(digests))
}

// transcript applies random entries to two shards, and hashes everything that another replica could observe.
type transcript struct {
	t      *testing.T
	rng    *rand.Rand
	digest hash.Hash
	shards [2]*testFSM
	timeMs int64
	// snapshots writes to digest. Each snapshot reuses this buffer instead of allocating a megabyte.
	snapshots *bufio.Writer
	// dropped is the highest id of a deleted partition.
	dropped        uint64
	partitionShard map[uint64]int
	slotShard      [fsm.GroupSlots]int
}

func (tr *transcript) key() string       { return fmt.Sprint("k", tr.rng.IntN(3)) }
func (tr *transcript) partition() uint64 { return tr.dropped + tr.rng.Uint64N(4) }

func (tr *transcript) note(values ...any) {
	require.NoError(tr.t, json.NewEncoder(tr.digest).Encode(values))
}

func (tr *transcript) apply(m *testFSM, entry []byte) {
	tr.timeMs += 500
	appendHeader(entry[:0], entryKind(entry[1]), tr.timeMs-tr.rng.Int64N(2000)) // the clock sometimes goes backwards
	res := m.apply(entry)
	require.NoError(tr.t, res.err)
	tr.note(entry, res.results, res.group, fmt.Sprint(res.rejection), m.fsm.rebalances, m.fsm.committedRecords)
	for _, o := range res.steps {
		tr.note(o.Result, fmt.Sprintf("%#v", o.Decision), o.Evicted, fmt.Sprint(o.Rejection))
	}
	require.NoError(tr.t, newSnapshot(1, m.index, m.fsm.state).write(tr.snapshots))
}

// move moves a partition, a slot or both, with other entries between its steps. It cancels some moves.
func (tr *transcript) move(id uint64) {
	partition, slot := tr.partition(), fsm.SlotOf(tr.key())
	mv, from := &fsm.Move{To: 1}, tr.partitionShard[partition]
	if tr.rng.IntN(3) > 0 {
		mv.Slots, from = []uint32{slot}, tr.slotShard[slot]
	}
	if tr.partitionShard[partition] == from {
		mv.Partitions = []uint64{partition}
	}
	log := func(shard int, m *metav1.ShardMove) {
		m.Move, m.PartitionIds, m.Slots = id, mv.Partitions, mv.Slots
		entry, err := encodeMove(0, m, nil)
		require.NoError(tr.t, err)
		tr.apply(tr.shards[shard], entry)
		tr.work(3)
	}
	tr.work(20)
	log(from, &metav1.ShardMove{Op: opFence})
	tr.note((&Shard{fsm: tr.shards[from].fsm}).moveUsage(mv))
	log(1-from, tr.shards[from].handOver(mv))
	outcome := opRollBack
	if tr.rng.IntN(4) > 0 {
		outcome = opCommit
		if len(mv.Partitions) > 0 {
			tr.partitionShard[partition] = 1 - from
		}
		if len(mv.Slots) > 0 {
			tr.slotShard[slot] = 1 - from
		}
	}
	log(1-from, &metav1.ShardMove{Op: outcome})
	log(from, &metav1.ShardMove{Op: outcome})
}

// work applies n random entries other than those of moves.
func (tr *transcript) work(n int) {
	for range n {
		switch key := tr.key(); tr.rng.IntN(50) {
		case 0:
			tr.dropped++
			for _, m := range tr.shards {
				tr.apply(m, encodeDrop(0, []uint64{tr.dropped}))
			}
		case 1, 2:
			tr.restore(tr.shards[tr.rng.IntN(2)])
		default:
			shard := tr.slotShard[fsm.SlotOf(key)]
			tr.apply(tr.shards[shard], tr.entry(shard, key))
		}
	}
}

func (tr *transcript) restore(m *testFSM) {
	var ends []uploadedEnd
	for _, id := range slices.Sorted(maps.Keys(m.fsm.state.partitions)) {
		ends = append(ends, uploadedEnd{id, m.fsm.state.partitions[id].next})
	}
	tr.apply(m, encodeUploaded(0, ends))
	m.fsm = restored(tr.t, persist(tr.t, m)).fsm
}

// entry returns an entry for the group or the transactional id with the name key.
func (tr *transcript) entry(shard int, key string) []byte {
	id, partition := txn.State{Ref: txn.Ref{ID: key}}, tr.partition()
	if known, ok := tr.shards[shard].fsm.state.transactions.Get(key); ok {
		id = known
	}
	commit := group.Commit{Group: key, Offsets: []group.Offset{{PartitionID: partition, Offset: tr.timeMs}}}
	marker := &txn.Marker{Ref: id.Ref, Commit: tr.rng.IntN(3) > 0, Participants: txn.NewParticipants([]uint64{partition}, []string{key})}
	cmd := &txn.Command{Ref: id.Ref, Commit: marker.Commit, Participants: marker.Participants, TimeoutMs: 1, NewProducerID: tr.timeMs + 1, UsedMs: id.UsedMs}
	for _, d := range id.Undelivered {
		cmd.Delivered = append(cmd.Delivered, d.Name)
	}
	must := func(entry []byte, err error) []byte {
		require.NoError(tr.t, err)
		return entry
	}
	switch tr.rng.IntN(10) {
	case 0:
		join := heartbeat(key, "a", 0, tr.timeMs)
		join.Heartbeat.Topics = map[string][]uint64{"t": {partition}}
		return must(encodeGroup(0, join))
	case 1:
		return must(encodeGroup(0, leave(key, "a", -1)))
	case 2:
		return encodeCommit(0, commit)
	case 3:
		pending := group.PendingCommit{Transaction: id.Ref, Commit: commit}
		return must(encodeEntry(0, []*metav1.ShardStep{{PendingCommit: pending.Proto()}}, nil))
	case 4:
		return stepsEntry(tr.t, &step{marker: marker})
	case 5:
		if cmd.Op = txn.OpCommit; tr.partitionShard[partition] == shard {
			return stepsEntry(tr.t, &step{command: cmd, offsets: &commit, marker: marker}, partBatch(tr.t, partition, id.Ref, 0, "v"))
		}
	case 6:
		cmd.Op, cmd.Producer = txn.OpInit, txn.NoProducer
	default:
		cmd.Op = []txn.Op{txn.OpEnlist, txn.OpEnd, txn.OpEvict}[tr.rng.IntN(3)]
	}
	return stepsEntry(tr.t, &step{command: cmd})
}
