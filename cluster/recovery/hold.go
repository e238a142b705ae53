package recovery

import (
	"context"
	"errors"

	"github.com/streamhouse/streamhouse/storage/object"
)

// HoldUpgrade pins the cluster's feature level, or releases it if hold is false. The hold is a marker object in the
// bucket, because older nodes would not understand a metadata command for it.
func HoldUpgrade(ctx context.Context, b object.Bucket, clusterID string, hold bool) error {
	if !hold {
		return b.Delete(ctx, holdName(clusterID))
	}
	if err := put(ctx, b, holdName(clusterID), []byte("hold\n")); !errors.Is(err, object.ErrExists) {
		return err
	}
	return nil
}

// UpgradeHeld reports whether the cluster's feature level is pinned.
func UpgradeHeld(ctx context.Context, b object.Getter, clusterID string) (bool, error) {
	_, err := object.RangeReader{Getter: b}.ReadRange(ctx, holdName(clusterID), 0, 1)
	if errors.Is(err, object.ErrNotFound) {
		return false, nil
	}
	return err == nil, err
}
