package buffers

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSizeClasses(t *testing.T) {
	for n, size := range map[int]int{0: 64, 65: 80, 4096: 4096, 4097: 5120, 7169: 8192, 16 << 20: 16 << 20, 16<<20 + 1: 16<<20 + 1} {
		Put(new(make([]byte, size-1))) // too small for its pool
		for range 3 {
			b := Get(n)
			require.Len(t, *b, n)
			require.Equal(t, size, cap(*b))
			*b = (*b)[:0]
			Put(b)
		}
	}
}

func TestLeaseReleasesOnlyTruncatedBuffers(t *testing.T) {
	PoisonReleased()
	var l Lease
	ctx, parts := WithLease(t.Context(), &l), [][]byte{[]byte("ab"), []byte("c")}
	kept, released, unpooled := LeaseOf(ctx).Join(parts), LeaseOf(ctx).Join(parts), LeaseOf(WithLease(ctx, nil)).Join(parts)
	l.Truncate(1)
	require.Equal(t, "abc", string(kept))
	require.Equal(t, len(kept), cap(kept), "the old data after the result must be out of reach")
	require.Equal(t, "\xdb\xdb\xdb", string(released))
	l.Truncate(0)
	require.Zero(t, l.Len())
	require.Equal(t, "abc", string(unpooled))
}
