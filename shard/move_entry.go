package shard

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/storage/record"
)

// An entry of kindMove has the layout of an entry of kindSteps, but its protobuf is a ShardMove. Only opCopy has batches.

const (
	opFence    = metav1.ShardMoveOp_SHARD_MOVE_OP_FENCE
	opCopy     = metav1.ShardMoveOp_SHARD_MOVE_OP_COPY
	opCommit   = metav1.ShardMoveOp_SHARD_MOVE_OP_COMMIT
	opRollBack = metav1.ShardMoveOp_SHARD_MOVE_OP_ROLL_BACK

	// maxHandOverBytes limits the batches in one entry, unless it has only one, and also the part of the state in it.
	maxHandOverBytes = 384 << 10
	// maxStagedBytes limits the state of one move.
	maxStagedBytes = 256 << 20
)

// encodeMove returns an entry with a copy of the batches.
func encodeMove(timeMs int64, m *metav1.ShardMove, batches []AppendBatch) ([]byte, error) {
	prefix, err := proto.MarshalOptions{}.MarshalAppend(append(appendHeader(nil, kindMove, timeMs), 0, 0, 0, 0), m)
	if err != nil {
		return nil, fmt.Errorf("encode the entry of move %d: %w", m.GetMove(), err)
	}
	binary.BigEndian.PutUint32(prefix[entryHeaderBytes:], uint32(len(prefix)-entryHeaderBytes-4)) //nolint:gosec // an entry is far smaller than 4 GiB
	return joinBatches(prefix, batches), nil
}

// decodeMove decodes the body of an entry of kindMove. The batches are exactly those of the runs, and each run belongs
// to a different partition of the move.
func decodeMove(body []byte) (m *metav1.ShardMove, batches []entryBatch, err error) {
	encoded, items, err := splitSteps(body)
	if err != nil {
		return nil, nil, err
	}
	m = &metav1.ShardMove{}
	if err := proto.Unmarshal(encoded, m); err != nil {
		return nil, nil, fmt.Errorf("%w: decode move: %w", errEntryCorrupt, err)
	}
	if m.GetOp() < opFence || m.GetOp() > opRollBack {
		return nil, nil, fmt.Errorf("%w: operation %d of a move", errEntryVersion, m.GetOp())
	}
	end := entryHeaderBytes + len(body) - len(items)
	err = eachAppend(items, func(i int, id uint64, b record.Batch) error {
		end += appendItemBytes + len(b)
		batches = append(batches, entryBatch{AppendBatch: AppendBatch{PartitionID: id, Data: b}, position: i, at: end - len(b)})
		return nil
	})
	if err == nil && (m.GetMove() == 0 || slices.ContainsFunc(m.GetSlots(), isInvalidSlot) || m.GetState().GetTotalBytes() > maxStagedBytes || !runsMatch(m, batches)) {
		err = fmt.Errorf("%w: move %d has invalid slots, runs or state", errEntryCorrupt, m.GetMove())
	}
	return m, batches, err
}

func runsMatch(m *metav1.ShardMove, batches []entryBatch) bool {
	unused := make(map[uint64]bool, len(m.GetPartitionIds()))
	for _, id := range m.GetPartitionIds() {
		unused[id] = true
	}
	for _, run := range m.GetRuns() {
		id, n := run.GetPartitionId(), int(run.GetBatches())
		if m.GetOp() != opCopy || !unused[id] || run.GetBaseOffset() < 0 || run.GetBaseOffset() > math.MaxInt64/2 || n > len(batches) ||
			slices.ContainsFunc(batches[:n], func(b entryBatch) bool { return b.PartitionID != id }) {
			return false
		}
		unused[id], batches = false, batches[n:]
	}
	return len(batches) == 0
}
