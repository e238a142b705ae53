package raftlog

import (
	"encoding/binary"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

// at returns the instant with the given readings of both clocks.
func at(wall, monotonic time.Duration) instant {
	return instant{(1000*time.Hour + wall).Milliseconds(), monotonic}
}

func TestAgesWithClockSteps(t *testing.T) {
	const h = time.Hour
	for name, tt := range map[string]struct {
		written time.Duration // timestamp of the records, which the store first sees at(0, 0)
		onDisk  bool
		now     instant
		want    time.Duration
	}{
		"steady clock":                      {0, false, at(2*h, 2*h), 2 * h},
		"written before a restart":          {-5 * h, true, at(h, h), 6 * h},
		"clock set back":                    {0, false, at(-100*h, 2*h), 2 * h},
		"clock set back after a restart":    {-5 * h, true, at(-100*h, h), 6 * h},
		"clock set back before a restart":   {100 * h, true, at(0, 0), 24 * h},
		"machine suspended":                 {0, false, at(30*h, h), 30 * h},
		"leader's clock is ahead":           {100 * h, false, at(2*h, 2*h), 2 * h},
		"small skew does not expire a span": {time.Second, true, at(0, 0), 0},
	} {
		t.Run(name, func(t *testing.T) {
			a := ages{maxAge: 24 * h}
			add := a.add
			if tt.onDisk {
				add = a.load
			}
			add(7, 1, at(tt.written, 0).wallMs, at(0, 0))
			require.Equal(t, tt.want, a.oldest(tt.now))
			require.EqualValues(t, 7, a.lastOlderThan(tt.want, tt.now))
			require.Zero(t, a.lastOlderThan(tt.want+time.Second, tt.now))
		})
	}
}

// Records with a later timestamp do not delay the expiry of the records that follow them.
func TestAgesWithUnorderedTimestamps(t *testing.T) {
	a, now := ages{}, at(0, 0)
	for i, age := range []time.Duration{5, 1, 9, 2} {
		a.add(uint64(i+1), 1, at(-age*time.Hour, 0).wallMs, now)
	}
	require.Equal(t, 9*time.Hour, a.oldest(now))
	require.EqualValues(t, 3, a.lastOlderThan(4*time.Hour, now))
	a.drop(3, 4)
	require.EqualValues(t, 1, a.lastOlderThan(4*time.Hour, now))
	require.Equal(t, 9*time.Hour, a.oldest(now), "deleted records count until they are erased")
}

// The ages survive a restart, ignore entries without records, and include deleted entries until they are erased.
func TestStoreTracksRecordAges(t *testing.T) {
	t.Parallel()
	cfg := config(t)
	cfg.RecordTime = func(data []byte) (int64, bool) {
		if len(data) == 0 {
			return 0, false
		}
		return int64(binary.BigEndian.Uint64(data)), true
	}
	aged := func(age time.Duration) []byte {
		return binary.BigEndian.AppendUint64(nil, uint64(time.Now().Add(-age).UnixMilli()))
	}
	s := openStore(t, OpenWAL, cfg)
	require.NoError(t, s.SetUint64(keyCurrentTerm, 1))
	require.Zero(t, s.OldestRecordAge())
	for i, data := range [][]byte{aged(30 * time.Hour), nil, aged(10 * time.Hour), nil} {
		require.NoError(t, write(s, &raft.Log{Index: uint64(i + 1), Term: 1, Data: data}))
	}
	require.EqualValues(t, 1, s.IndexOlderThan(20*time.Hour))
	require.NoError(t, s.Close())

	s = openStore(t, OpenWAL, cfg)
	require.EqualValues(t, 1, s.IndexOlderThan(20*time.Hour))
	require.EqualValues(t, 3, s.IndexOlderThan(time.Hour))
	require.NoError(t, s.DeleteRange(1, 1))
	require.Zero(t, s.IndexOlderThan(20*time.Hour))
	require.Equal(t, 30*time.Hour, s.OldestRecordAge().Truncate(time.Hour))
	require.NoError(t, s.Erase(t.Context()))
	require.Equal(t, 10*time.Hour, s.OldestRecordAge().Truncate(time.Hour))
}

// After a suffix is deleted, the no-op entry of a new term does not count as the last expired entry.
func TestAgesAfterSuffixTruncation(t *testing.T) {
	a, now := ages{}, at(0, 0)
	a.add(1, 1, now.wallMs, now)
	a.add(3, 2, now.wallMs, now) // entry 2 is the no-op
	a.drop(3, 3)
	require.EqualValues(t, 1, a.lastOlderThan(time.Hour, at(time.Hour, time.Hour)))
}
