package bootstrap

import (
	"context"
	"errors"
	"fmt"

	"github.com/streamhouse/streamhouse/cluster/recovery"
	"github.com/streamhouse/streamhouse/storage/object"
)

// RecoverableCluster describes the cluster that owns a bucket, for use in a recovery plan. url is the object store URL
// that the new nodes will use.
func RecoverableCluster(ctx context.Context, b object.Bucket, url string) (recovery.Cluster, error) {
	f, err := readClusterFile(ctx, b)
	switch {
	case errors.Is(err, object.ErrNotFound):
		return recovery.Cluster{}, fmt.Errorf("--object-store %s: %s not found, so there is no cluster to recover", object.Redact(url), object.ClusterFileName)
	case err != nil:
		return recovery.Cluster{}, fmt.Errorf("--object-store %s: %w", object.Redact(url), err)
	case f.Shards < 1:
		return recovery.Cluster{}, fmt.Errorf("--object-store %s: %s lists %d shards; expected at least 1", object.Redact(url), object.ClusterFileName, f.Shards)
	}
	return recovery.Cluster{ID: f.ClusterID, Name: f.ClusterName, Shards: uint32(f.Shards), CreatedMs: f.CreatedMs, ObjectStore: url}, nil
}
