package group

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm"
)

// interleavedLog calls between after each Read, when the shard can apply entries.
type interleavedLog struct {
	Log

	between func()
}

func (l interleavedLog) Read(read func(*Registry)) {
	l.Log.Read(read)
	l.between()
}

func TestPositionsLetShardApplyBetweenGroups(t *testing.T) {
	f := newKafkaFixture(t, fsm.FeatureLevel)
	id, offset := f.createTopic("t", 1)[0], int64(0)
	writer := f.Coordinator
	commit := func() {
		offset++
		for _, name := range []string{"a", "b"} {
			require.NoError(t, writer.CommitOffsets(t.Context(), name, Committer{}, []Offset{{PartitionID: id, Offset: offset}}))
		}
	}
	commit()
	f.failOver()
	f.log = interleavedLog{f, commit}
	all, err := f.Positions()
	require.NoError(t, err)
	require.Len(t, all, 2)
	require.Less(t, all[0].Partitions[id].Committed, all[1].Partitions[id].Committed)
}
