package bootstrap

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/streamhouse/streamhouse/storage/object"
)

const (
	clusterFileVersion  = 1
	maxClusterFileBytes = 64 << 10
)

// clusterFile is the content of cluster.json. The object can be created only once, so the node that creates it wins the
// race to bootstrap the cluster.
type clusterFile struct {
	Version     int    `json:"version"`
	ClusterID   string `json:"cluster_id"`
	ClusterName string `json:"cluster_name"`
	// Bootstrapper and BootstrapperIncarnation identify the node that created the file.
	Bootstrapper            string `json:"founder"`
	BootstrapperIncarnation string `json:"founder_incarnation"`
	Shards                  int    `json:"shards"`
	CreatedMs               int64  `json:"created_ms"`
}

// ErrWrongStore means that the bucket belongs to another cluster, or to no cluster.
var ErrWrongStore = errors.New("wrong object store")

// readClusterFile reads cluster.json. It returns object.ErrNotFound if the file does not exist.
func readClusterFile(ctx context.Context, b object.Bucket) (*clusterFile, error) {
	data, err := object.RangeReader{Getter: b}.ReadRange(ctx, object.ClusterFileName, 0, maxClusterFileBytes)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", object.ClusterFileName, err)
	}
	var f clusterFile
	if err := json.Unmarshal(data, &f); err != nil {
		return nil, fmt.Errorf("%w: decode %s: %w", ErrWrongStore, object.ClusterFileName, err)
	}
	if f.Version > clusterFileVersion {
		return nil, fmt.Errorf("%w: %s has version %d; this binary supports up to version %d", ErrWrongStore, object.ClusterFileName, f.Version, clusterFileVersion)
	}
	if f.ClusterID == "" {
		return nil, fmt.Errorf("%w: %s has no cluster id", ErrWrongStore, object.ClusterFileName)
	}
	return &f, nil
}

// createClusterFile creates cluster.json. It returns object.ErrExists if the file exists and names another cluster. It
// reads the file back instead of trusting the result of the PUT, because a retried PUT reports success if the existing
// file has the same size.
func createClusterFile(ctx context.Context, b object.Bucket, f *clusterFile) error {
	data, err := json.MarshalIndent(f, "", "  ")
	if err != nil {
		return fmt.Errorf("encode %s: %w", object.ClusterFileName, err)
	}
	err = b.Put(ctx, object.ClusterFileName, bytes.NewReader(data), int64(len(data)))
	existing, readErr := readClusterFile(ctx, b)
	switch {
	case readErr == nil && existing.ClusterID == f.ClusterID:
		return nil
	case readErr == nil:
		return fmt.Errorf("create %s: %w", object.ClusterFileName, object.ErrExists)
	case err != nil:
		return fmt.Errorf("create %s: %w", object.ClusterFileName, err)
	default:
		return readErr
	}
}

// checkStore verifies that the bucket belongs to the cluster. ErrWrongStore is permanent; other errors may be
// transient.
func checkStore(ctx context.Context, b object.Bucket, url, clusterID string) error {
	f, err := readClusterFile(ctx, b)
	switch {
	case errors.Is(err, object.ErrNotFound):
		return fmt.Errorf("--object-store %s: %w: no %s found for cluster %s; use the same URL as the other nodes",
			url, ErrWrongStore, object.ClusterFileName, clusterID)
	case err != nil:
		return fmt.Errorf("--object-store %s: %w", url, err)
	case f.ClusterID != clusterID:
		return fmt.Errorf("--object-store %s: %w: it belongs to cluster %s (%s), but this node belongs to cluster %s; use the same URL as the other nodes",
			url, ErrWrongStore, f.ClusterID, f.ClusterName, clusterID)
	}
	return nil
}
