package bootstrap

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/storage/object"
)

func TestGuardedBucketServesOnlyItsCluster(t *testing.T) {
	ctx, store := t.Context(), object.NewMemory()
	requireBlocked := func(b object.Bucket) {
		_, getErr := b.Get(ctx, "o", 0, 1)
		_, headErr := b.Head(ctx, "o")
		_, _, listErr := b.List(ctx, "", "")
		for _, err := range []error{getErr, headErr, listErr, b.Delete(ctx, "o"), b.Put(ctx, "o", strings.NewReader("x"), 1)} {
			require.ErrorIs(t, err, object.ErrUnavailable)
			require.NotErrorIs(t, err, object.ErrNotFound)
		}
	}
	own := GuardBucket(store, "url", "A")
	requireBlocked(own)
	require.NoError(t, createClusterFile(ctx, store, &clusterFile{ClusterID: "A"}))
	requireBlocked(GuardBucket(store, "url", "B"))
	require.NoError(t, object.Probe(ctx, own))
}
