package object_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/object/objecttest"
	"github.com/streamhouse/streamhouse/storage/object/s3test"
)

// The suite runs with and without TLS, because over TLS the AWS SDK does not sign the body.
func TestS3Buckets(t *testing.T) {
	for name, start := range map[string]func(*testing.T) *s3test.Server{"http": s3test.Start, "tls": s3test.StartTLS} {
		t.Run(name, func(t *testing.T) {
			srv := start(t)
			var n atomic.Int32
			objecttest.Run(t, func(t *testing.T) object.Bucket {
				t.Helper()
				b, err := object.Open(t.Context(), srv.URL(fmt.Sprintf("run-%d", n.Add(1))))
				require.NoError(t, err)
				return object.WithRetry(b, object.RetryConfig{MinBackoff: time.Millisecond})
			})
		})
	}
}
