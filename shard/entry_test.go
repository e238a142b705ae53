package shard

import (
	"testing"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/shard/group"
	"github.com/streamhouse/streamhouse/storage/record"
)

// The encoding of a member's commit, with and without a sequence number, must not change.
func TestMemberCommitEntry(t *testing.T) {
	c := group.Commit{Group: "g", Committer: group.Committer{MemberID: "m1", Epoch: 3}, Offsets: []group.Offset{{PartitionID: 1, Offset: 10, Metadata: "m"}}}
	rest := "\x02m1" + "\x00\x00\x00\x03" + "\x01g" + "\x00\x00\x00\x00\x00\x00\x00\x01" + "\x00\x00\x00\x00\x00\x00\x00\x0a" + "\x01m"
	header := func(kind byte) string { return "\x01" + string(kind) + "\x00\x00\x00\x00\x00\x00\x00\x05" }
	for sequence, want := range map[int64]string{
		0:     header(6) + rest,
		0x102: header(8) + "\x00\x00\x00\x00\x00\x00\x01\x02" + rest,
	} {
		c.Committer.Sequence = sequence
		data := encodeCommit(5, c)
		require.Equal(t, want, string(data))
		kind, _, body, err := entryHeader(data)
		require.NoError(t, err)
		got, err := group.DecodeCommit(group.Kind(kind), body)
		require.NoError(t, err)
		require.Equal(t, c, got)
	}
}

func TestEntryCorrupt(t *testing.T) {
	intact := encodeAppend(5, AppendBatch{PartitionID: 1, Data: plainBatch(t, 3, "a")})
	for n := range intact {
		_, _, body, err := entryHeader(intact[:n])
		if err == nil && n > entryHeaderBytes {
			err = eachAppend(body, func(int, uint64, record.Batch) error { return nil })
		}
		if n != entryHeaderBytes { // an empty append is well-formed
			require.ErrorIs(t, err, errEntryCorrupt, "truncated to %d bytes", n)
		}
	}
}

func TestEntryWithUnknownVersion(t *testing.T) {
	data := encodeDrop(5, []uint64{1})
	data[0] = entryVersion + 1
	_, _, _, err := entryHeader(data)
	require.ErrorIs(t, err, errEntryVersion)
	data[0], data[1] = entryVersion, byte(kindRename+1)
	_, _, _, err = entryHeader(data)
	require.ErrorIs(t, err, errEntryVersion)
}

func FuzzEntry(f *testing.F) {
	f.Add(encodeAppend(5, AppendBatch{PartitionID: 1, Data: plainBatch(f, 3, "a")}, AppendBatch{PartitionID: 9, Data: plainBatch(f, 1, "b")}))
	f.Add(encodeUploaded(5, []uploadedEnd{{1, 10}, {2, 20}}))
	f.Add(encodeAdvance(5, []advance{{1, 10, 10, false}, {2, 20, 18, true}}))
	f.Add(encodeDrop(5, []uint64{1, 2}))
	commit := group.Commit{Group: "g", Offsets: []group.Offset{{PartitionID: 1, Offset: 10, Metadata: "m"}}}
	f.Add(encodeCommit(5, commit))
	commit.Committer = group.Committer{MemberID: "m1", Epoch: 3}
	f.Add(encodeCommit(5, commit))
	commit.Committer.Sequence = 7
	f.Add(encodeCommit(5, commit))
	seed, err := encodeSeed(5, &metav1.ShardSeed{RecoveryId: "R", Partitions: []*metav1.ShardPartition{{PartitionId: 1, NextOffset: 3, UploadedEndOffset: 3}}, Done: true})
	require.NoError(f, err)
	f.Add(seed)
	joinEntry, err := encodeGroup(5, heartbeat("g", "m1", 0, 1, 1))
	require.NoError(f, err)
	f.Add(joinEntry)
	f.Fuzz(func(t *testing.T, data []byte) {
		kind, timeMs, body, err := entryHeader(data)
		if err != nil {
			return
		}
		switch kind {
		case kindAppend:
			var batches []AppendBatch
			if eachAppend(body, func(_ int, id uint64, b record.Batch) error {
				batches = append(batches, AppendBatch{PartitionID: id, Data: b})
				return nil
			}) == nil {
				require.Equal(t, data, encodeAppend(timeMs, batches...))
			}
		case kindUploaded:
			if ends, err := decodeUploaded(body); err == nil {
				require.Equal(t, data, encodeUploaded(timeMs, ends))
			}
		case kindAdvance:
			if items, err := decodeAdvance(body); err == nil {
				require.Equal(t, data, encodeAdvance(timeMs, items))
			}
		case kindDrop, kindForget, kindRestore, kindRename:
			if ids, err := decodeDrop(body); err == nil {
				require.Equal(t, data, encodePartitionIDs(kind, timeMs, ids))
			}
		case kindOffsetCommit, kindMemberCommit, kindNumberedCommit:
			if c, err := group.DecodeCommit(group.Kind(kind), body); err == nil {
				sameKind, _, body, err := entryHeader(encodeCommit(timeMs, c))
				require.NoError(t, err)
				require.Equal(t, kind, sameKind)
				again, err := group.DecodeCommit(group.Kind(kind), body)
				require.NoError(t, err)
				require.Equal(t, c, again)
			}
		case kindGroup:
			if cmd, err := group.DecodeCommand(body); err == nil {
				_, _ = group.NewRegistry().Apply(timeMs, cmd) // the command may be rejected, but must not panic
			}
		case kindSteps, kindMove:
			requireAppliedOrRejected(t, nil, data)
		case kindSeed:
			if seed, err := decodeSeed(body); err == nil {
				again, err := encodeSeed(timeMs, seed)
				require.NoError(t, err)
				_, _, body, err := entryHeader(again)
				require.NoError(t, err)
				_, err = decodeSeed(body)
				require.NoError(t, err)
				newState().applySeed(seed)
			}
		}
	})
}
