package bootstrap

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/streamhouse/streamhouse/cluster/recovery"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/storage/object"
)

const (
	minStoreBackoff     = time.Second
	maxStoreBackoff     = time.Minute
	startupCheckTimeout = 5 * time.Second
)

// StoreChecker verifies that the node's bucket belongs to its cluster. It retries indefinitely while the object store
// is unreachable.
type StoreChecker struct {
	bucket    object.Bucket
	url       string
	clusterID string
	// recoveryID is the recovery epoch that this node belongs to.
	recoveryID string
	log        *slog.Logger
}

// NewStoreChecker returns a checker for the cluster that a node belongs to.
func NewStoreChecker(b object.Bucket, url string, id Identity, log *slog.Logger) *StoreChecker {
	return &StoreChecker{bucket: b, url: url, clusterID: id.ClusterID, recoveryID: id.RecoveryID, log: log}
}

// check verifies the bucket's cluster id and recovery epoch once.
func (c *StoreChecker) check(ctx context.Context) error {
	if err := checkStore(ctx, c.bucket, c.url, c.clusterID); err != nil {
		return err
	}
	return recovery.CheckSuperseded(ctx, c.bucket, c.clusterID, c.recoveryID)
}

// isPermanent reports whether err is an error that a retry cannot fix.
func (c *StoreChecker) isPermanent(err error) bool {
	return errors.Is(err, ErrWrongStore) || errors.Is(err, recovery.ErrSuperseded)
}

// CheckOnce checks the bucket once. It returns an error only if the bucket is wrong or the cluster was recovered without
// this node. If the object store is unreachable, verified is false.
func (c *StoreChecker) CheckOnce(ctx context.Context) (verified bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, startupCheckTimeout)
	defer cancel()
	err = c.check(ctx)
	if err == nil {
		return true, nil
	}
	if c.isPermanent(err) {
		return false, err
	}
	c.log.Warn("failed to reach the object store; starting without it and retrying in the background", "error", err)
	return false, nil
}

// Run repeats the check until the object store responds.
func (c *StoreChecker) Run(ctx context.Context) error {
	backoff := pause.Backoff{Min: minStoreBackoff, Max: maxStoreBackoff}
	for {
		if err := pause.For(ctx, backoff.Next()); err != nil {
			return nil //nolint:nilerr // The node is stopping.
		}
		err := c.check(ctx)
		if err == nil {
			c.log.Info("object store is reachable")
			return nil
		}
		if c.isPermanent(err) {
			return err
		}
		c.log.Debug("failed to reach the object store; retrying", "error", err)
	}
}
