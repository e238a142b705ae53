package txn

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/shard/slots"
)

func staysOpen() bool { return true }

// openSecondTransaction connects as a client that may not retry, and leaves its second transaction open.
func (l *testLeader) openSecondTransaction() {
	l.connect()
	l.origin.StaysOpen = staysOpen
	require.NoError(l.t, l.do(OpEnlist, false, 1))
	require.NoError(l.t, l.do(OpEnd, true))
	require.NoError(l.t, l.do(OpEnlist, false, 1))
}

func (l *testLeader) lookUp() { require.NoError(l.t, l.do(OpExpect, false)) }

// supersede repeats a request on a new connection, and then switches back to the old one.
func (l *testLeader) supersede() {
	abandoned := l.connect()
	require.NoError(l.t, l.do(OpEnlist, false, 1))
	l.origin = abandoned
}

func TestLiveClientKeepsItsConnection(t *testing.T) {
	for name, change := range map[string]func(*testLeader){
		"new leader": (*testLeader).elect,
		"moved slot": func(l *testLeader) {
			l.setCustody(1, slots.Leaving)
			l.adopt(2, l.export())
		},
	} {
		t.Run(name, func(t *testing.T) {
			withLeader(t, func(l *testLeader) {
				l.openSecondTransaction()
				change(l)
				l.advance(time.Second)
				l.lookUp()
				l.advance(time.Second)
				require.NoError(l.t, l.do(OpEnd, true))
				l.origin.StaysOpen = nil
				l.advance(time.Hour)
				require.NoError(l.t, l.do(OpEnlist, false, 1), "the connection is no longer in doubt")
			})
		})
	}
}

func TestConnectionInDoubtIsRejectedIfItsRequestLooksDelayed(t *testing.T) {
	for name, prepare := range map[string]func(*testLeader){
		"no lookup":                     func(l *testLeader) { l.elect() },
		"lookup in an earlier term":     func(l *testLeader) { l.lookUp(); l.elect() },
		"old lookup":                    func(l *testLeader) { l.elect(); l.lookUp(); l.advance(lookupValidity) },
		"client that retries":           func(l *testLeader) { l.elect(); l.lookUp(); l.origin.StaysOpen = nil },
		"superseded in an earlier term": func(l *testLeader) { l.supersede(); l.elect(); l.lookUp() },
		"superseded after the lookup":   func(l *testLeader) { l.elect(); l.lookUp(); l.supersede() },
		"superseded during the wait": func(l *testLeader) {
			l.elect()
			l.lookUp()
			l.origin.StaysOpen = func() bool { l.supersede(); return true }
		},
		"closed by the client": func(l *testLeader) {
			l.elect()
			l.lookUp()
			l.origin.StaysOpen = func() bool { return false }
		},
	} {
		t.Run(name, func(t *testing.T) {
			withLeader(t, func(l *testLeader) {
				l.openSecondTransaction()
				prepare(l)
				require.ErrorIs(l.t, l.do(OpEnd, true), ErrStaleConnection)
				require.True(l.t, l.state().Open)
			})
		})
	}
}

func TestNewInstanceCommitsOffsetsOnAnOlderConnection(t *testing.T) {
	withLeader(t, func(l *testLeader) {
		l.connect()
		early, old, next := l.connect(), l.ref(), l.ref()
		next.Producer.Epoch++
		require.NoError(l.t, l.AdmitOffsets(old, "g", l.origin))
		require.ErrorIs(l.t, l.AdmitOffsets(old, "g", early), ErrStaleConnection)
		require.NoError(l.t, l.AdmitOffsets(next, "g", early))
		require.ErrorIs(l.t, l.AdmitOffsets(old, "g", l.origin), ErrFenced)
		require.NoError(l.t, l.AdmitOffsets(next, "g", early))
	})
}
