package txn

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/shard/hosted"
	"github.com/streamhouse/streamhouse/shard/slots"
)

var testPart = hosted.NewPart(nil, []uint32{fsm.SlotOf(testID)})

// setCustody changes the custody of the slot of testID. The id is removed when the slot has gone.
func (l *testLeader) setCustody(move uint64, phase slots.Phase) {
	l.Read(func(r *Registry) {
		var table slots.Table
		table[fsm.SlotOf(testID)] = slots.Custody{Move: move, Phase: phase}
		r.Slots = slots.Source{State: &table}
		if phase == slots.Gone {
			r.Release(testPart)
		}
	})
}

// export returns a registry with the state that a move of testID would carry.
func (l *testLeader) export() *Registry {
	moved := NewRegistry()
	l.Read(func(r *Registry) {
		for _, item := range r.Items(testPart) {
			require.NoError(l.t, moved.restoreID(item.GetTransactionalId()))
		}
	})
	return moved
}

func (l *testLeader) adopt(move uint64, from *Registry) {
	l.Read(func(r *Registry) { r.Adopt(from, testPart, nil) })
	l.setCustody(move, slots.Held)
}

func TestIDThatIsNotHeldNeverLooksUnknown(t *testing.T) {
	withLeader(t, func(l *testLeader) {
		require.NoError(l.t, l.do(OpEnlist, false, 1))
		for _, phase := range []slots.Phase{slots.Leaving, slots.Gone, slots.Arriving} {
			l.setCustody(1, phase)
			for _, op := range []Op{OpEnlist, OpVerify, OpEnd, OpAbort, OpResolve} {
				require.ErrorIs(l.t, l.do(op, false, 1), slots.ErrMoved, "operation %d in the phase %s", op, phase)
			}
			_, err := l.Describe(testID)
			require.ErrorIs(l.t, err, slots.ErrMoved)
			require.ErrorIs(l.t, l.AwaitDeliveries(l.t.Context(), testID), slots.ErrMoved)
			require.ErrorIs(l.t, l.AdmitOffsets(Ref{ID: "another id"}, testID, Origin{}), slots.ErrMoved)
		}
		require.ErrorIs(l.t, l.AwaitDeliveries(l.t.Context(), ""), ErrNotReady, "an arriving slot may have undelivered decisions")
		require.ErrorIs(l.t, l.AwaitSettled(l.t.Context()), slots.ErrArriving)
		l.Read(func(r *Registry) { require.Zero(l.t, r.participantBytes+len(r.active)+r.Len()) })
	})
}

func TestDestinationDeliversMarkers(t *testing.T) {
	var moved *Registry
	withLeader(t, func(l *testLeader) {
		l.block()
		require.NoError(l.t, l.do(OpEnlist, false, 1))
		require.NoError(l.t, l.do(OpEnd, true))
		moved = l.export()
	})
	withLeader(t, func(l *testLeader) {
		synctest.Wait()
		l.adopt(1, moved)
		l.Moved(testPart)
		synctest.Wait()
		require.Equal(l.t, []Marker{{Ref: Ref{ID: testID, Name: Name{Producer: l.producer}}, Commit: true, Participants: partitions(1)}}, l.delivered)
	})
}

func TestTransactionTimesOutAtTheDestinationAfterAGracePeriod(t *testing.T) {
	withLeader(t, func(l *testLeader) {
		require.NoError(l.t, l.do(OpEnlist, false, 1))
		l.setCustody(1, slots.Leaving)
		l.advance(time.Minute + time.Second)
		require.True(l.t, l.state().Open, "the source must not time it out")
		l.adopt(2, l.export())
		l.advance(failoverGrace - 2*time.Second)
		require.True(l.t, l.state().Open)
		l.advance(2 * time.Second)
		require.Equal(l.t, CauseTimeout, l.state().Last.Cause)
	})
}

// The client may have abandoned its connection to this node, and continued in another shard.
func TestConnectionMustBeNewerThanTheArrival(t *testing.T) {
	withLeader(t, func(l *testLeader) {
		l.connect()
		require.NoError(l.t, l.do(OpEnlist, false, 1))
		require.NoError(l.t, l.AdmitOffsets(l.ref(), testID, l.origin))
		l.advance(time.Millisecond)
		l.adopt(2, l.export())
		require.ErrorIs(l.t, l.do(OpEnd, true), ErrStaleConnection)
		require.NoError(l.t, l.AdmitOffsets(l.ref(), "a group in another slot", l.origin))
		require.ErrorIs(l.t, l.AdmitOffsets(l.ref(), testID, l.origin), ErrStaleConnection)
		l.connect()
		require.NoError(l.t, l.do(OpEnd, true))
		require.NoError(l.t, l.AdmitOffsets(l.ref(), testID, l.origin))
	})
}
