package host

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDivideMemory(t *testing.T) {
	const mib, total = 1 << 20, 600 << 20
	uses := []*memoryUse{{recent: total / 3}, {recent: total / 3}, {recent: total / 3}}
	// sharesAfter returns the shares in MiB after each replica has stored the given number of MiB.
	sharesAfter := func(added ...int64) (shares []float64) {
		for i, u := range uses {
			u.added = added[i] * mib
		}
		var sum int64
		for _, n := range divideMemory(total, uses) {
			sum, shares = sum+n, append(shares, float64(n)/mib)
		}
		require.LessOrEqual(t, sum, int64(total))
		return shares
	}
	require.InDeltaSlice(t, []float64{200, 200, 200}, sharesAfter(1, 0, 0), 1, "a few records change little")
	require.InDeltaSlice(t, []float64{500, 50, 50}, sharesAfter(6000, 0, 0), 1)
	require.InDeltaSlice(t, []float64{500, 50, 50}, sharesAfter(0, 0, 0), 1, "the shares must not change without writes")
	require.InDeltaSlice(t, []float64{50, 350, 200}, sharesAfter(0, 4000, 2000), 1)

	require.Equal(t, []int64{mib, mib, mib}, divideMemory(3*mib, uses), "the minimum log caches exceed the total")
	require.Equal(t, []int64{0, 0, 0}, divideMemory(0, uses))
	require.Empty(t, divideMemory(total, nil))
}

// With the default settings, each leader's memory holds a whole upload, which it therefore need not read from the log.
func TestLeadersGetMostMemory(t *testing.T) {
	const total, uploadBytes = 256 << 20, 64 << 20
	uses := make([]*memoryUse, 6)
	for i := range uses {
		uses[i] = &memoryUse{added: total, leader: i < 2}
	}
	shares := divideMemory(total, uses)
	require.Greater(t, shares[0], int64(uploadBytes))
	require.GreaterOrEqual(t, shares[5], int64(minLogCacheBytes))

	for _, u := range uses {
		u.added = 0
	}
	uses[0].leader, uses[5].leader = false, true
	require.InDelta(t, shares[0], divideMemory(total, uses)[5], 1, "a new leader gets its share without further writes")
}
