//go:build nightly

package stores_test

import (
	"bytes"
	"crypto/rand"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/storage/object"
)

func TestMinIOPassesBucketAcceptanceSuite(t *testing.T) {
	store := harness.StartMinIO(t)
	runSuite(t, store)

	// MinIO rejects an aws-chunked chunk above 16 MiB, and the AWS SDK uses that encoding only over HTTPS.
	t.Run("large uploads", func(t *testing.T) {
		b := open(t, store.URL(harness.Bucket, "large"))
		for _, size := range []int64{16<<20 + 1, 130 << 20} {
			name, want := rand.Text(), make([]byte, size)
			_, _ = rand.Read(want) // never fails
			require.NoError(t, b.Put(t.Context(), name, bytes.NewReader(want), size))
			got, err := object.RangeReader{Getter: b}.ReadRange(t.Context(), name, 0, size+1)
			require.NoError(t, err)
			require.True(t, bytes.Equal(want, got), "%d bytes", size)
		}
	})
}
