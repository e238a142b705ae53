package shard

import (
	"bytes"
	"io"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
)

func (m *testFSM) advance(items ...advance) {
	m.t.Helper()
	require.NoError(m.t, m.apply(encodeAdvance(1, items)).err)
}

func TestAdvanceRaisesAllEndsAndSurvivesASnapshot(t *testing.T) {
	m := newTestFSM(t)
	m.advance(advance{7, 10, 10, false})
	require.Equal(t, Bounds{10, 10, 10}, m.bounds())
	require.Nil(t, m.fsm.state.partitions[7].txns)
	m.advance(advance{7, 20, 15, true})
	require.Equal(t, Bounds{20, 20, 15}, m.bounds())

	follower := newTestFSM(t)
	require.NoError(t, follower.fsm.Restore(io.NopCloser(bytes.NewReader(persist(t, m)))))
	require.Equal(t, m.bounds(), follower.bounds())
	follower.advance(advance{7, 30, 30, false}) // retention has deleted the segments with markers
	require.Equal(t, Bounds{30, 30, 30}, follower.bounds())
}

func TestLateAdvanceChangesNothing(t *testing.T) {
	m := newTestFSM(t)
	m.advance(advance{7, 10, 10, false})
	require.EqualValues(t, 10, m.append(1, 7, batchConfig{n: 2, id: -1}).BaseOffset)
	m.advance(advance{7, 5, 4, true}, advance{7, 10, 10, false})
	require.Equal(t, Bounds{12, 12, 12}, m.bounds())
	require.EqualValues(t, 10, m.fsm.state.partitions[7].uploaded)
}

func TestAdvanceChangesOnlyHeldPartitions(t *testing.T) {
	m := newTestFSM(t)
	for _, ph := range []phase{leaving, arriving, gone} {
		m.fsm.state.partitions[7] = &partition{custody: custody{move: 1, phase: ph}}
		m.advance(advance{7, 10, 10, false})
		require.Zero(t, m.fsm.state.partitions[7].next, "phase %s", ph)
	}
	m.apply(encodeDrop(1, []uint64{7}))
	m.advance(advance{7, 10, 10, false})
	require.Empty(t, m.fsm.state.partitions)
}

func TestAdvanceEntryRoundTripsAndRejectsCorruption(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 0))
	var items []advance
	for range 100 {
		end := 1 + r.Int64N(1<<62)
		items = append(items, advance{r.Uint64(), end, r.Int64N(end), r.IntN(2) == 0})
		body := encodeAdvance(1, items)[entryHeaderBytes:]
		decoded, err := decodeAdvance(body)
		require.NoError(t, err)
		require.Equal(t, items, decoded)
		_, err = decodeAdvance(body[:len(body)-1-r.IntN(advanceItemBytes-1)])
		require.ErrorIs(t, err, errEntryCorrupt)
	}
	for _, dataEnd := range []int64{-1, 11} {
		require.ErrorIs(t, newTestFSM(t).apply(encodeAdvance(1, []advance{{7, 10, dataEnd, true}})).err, errEntryCorrupt)
	}
}
