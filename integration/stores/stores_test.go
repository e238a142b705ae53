// Package stores_test runs the acceptance suite of object.Bucket against a real server for each kind of object store.
package stores_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/object/objecttest"
)

func TestS3PassesBucketAcceptanceSuite(t *testing.T) { runSuite(t, harness.StartS3(t)) }

// The responses of a real server prove themselves, so no operation needs a second request. A gateway's do not.
func TestS3BehindGateway(t *testing.T) {
	g := harness.StartGateway(t)
	g.CreateBucket(t, harness.Bucket)
	ctx, proxy := t.Context(), harness.StartProxy(t, g.Addr())
	harness.Store{Env: harness.S3Env()}.Setenv(t)
	b, err := object.Open(ctx, harness.StoreURL(proxy.Addr(), harness.Bucket, "p"))
	require.NoError(t, err)
	require.NoError(t, b.Put(ctx, "o", strings.NewReader("contents"), 8))
	_, err = b.Head(ctx, "o")
	require.NoError(t, err)
	require.NoError(t, b.Delete(ctx, "other"))
	require.Len(t, proxy.Requests(), 3)

	for _, fault := range harness.GatewayFaults() {
		heal := proxy.Inject(fault)
		_, getErr := object.RangeReader{Getter: b}.ReadRange(ctx, "o", 0, 100)
		_, headErr := b.Head(ctx, "other")
		_, _, listErr := b.List(ctx, "", "")
		for op, err := range map[string]error{"get": getErr, "head": headErr, "list": listErr} {
			require.ErrorIs(t, err, object.ErrUnavailable, "%s with %+v", op, fault)
		}
		heal()
	}
}

func TestGCSPassesBucketAcceptanceSuite(t *testing.T) { runSuite(t, harness.StartGCS(t)) }

func TestAzurePassesBucketAcceptanceSuite(t *testing.T) {
	store := harness.StartAzure(t)
	runSuite(t, store)

	t.Run("wrong key", func(t *testing.T) {
		t.Setenv("AZURE_STORAGE_KEY", "d3Jvbmc=")
		require.ErrorIs(t, object.Probe(t.Context(), open(t, store.URL(harness.Bucket, ""))), object.ErrDenied)
	})
}

func open(t *testing.T, url string) object.Bucket {
	t.Helper()
	b, err := object.Open(t.Context(), url)
	require.NoError(t, err)
	return object.WithRetry(b, object.RetryConfig{})
}

func runSuite(t *testing.T, store harness.Store) {
	t.Helper()
	store.Setenv(t)
	var n atomic.Int32
	objecttest.Run(t, func(t *testing.T) object.Bucket {
		t.Helper()
		return open(t, store.URL(harness.Bucket, fmt.Sprintf("run-%d", n.Add(1))))
	})

	t.Run("generations", func(t *testing.T) { listGenerations(t, open(t, store.URL(harness.Bucket, "generations"))) })

	// A missing object counts as lost data or as a completed deletion, so a missing bucket must not look like one.
	t.Run("missing bucket", func(t *testing.T) {
		b := open(t, store.URL("missing", ""))
		_, headErr := b.Head(t.Context(), "o")
		_, getErr := b.Get(t.Context(), "o", 0, 1)
		_, _, listErr := b.List(t.Context(), "", "")
		for op, err := range map[string]error{"head": headErr, "get": getErr, "list": listErr, "delete": b.Delete(t.Context(), "o")} {
			require.ErrorIs(t, err, object.ErrDenied, op)
			require.ErrorContains(t, err, "the bucket does not exist", op)
		}
	})
}
