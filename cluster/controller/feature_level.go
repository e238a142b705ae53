package controller

import (
	"context"
	"errors"
)

// runLevelRaises executes the actions that raise the feature level, until ctx is done. They run on their own goroutine
// because they read the upgrade hold from the object store. That read may hang, and must not delay other actions.
func (c *Controller) runLevelRaises(ctx context.Context) {
	retries := make(backoff)
	for {
		select {
		case <-ctx.Done():
			return
		case a := <-c.levelRaises:
			alreadyRaised := a.Command.GetSetFeatureLevel().GetLevel() <= c.cfg.Metadata.View().FeatureLevel()
			if alreadyRaised || !retries.ready(backoffKey(a)) {
				continue
			}
			err := c.checkHold(ctx)
			if err == nil {
				err = c.execute(ctx, a)
			}
			retries.record(backoffKey(a), err)
			if !errors.Is(err, errUpgradeHeld) {
				c.reportAction(ctx, a, err)
			}
		}
	}
}

// isBootstrapping reports whether the cluster is new and has no shards yet. Such a cluster has no upgrade to hold, so its
// level is raised without reading the object store. Its first clients would otherwise be told to finish an upgrade for as
// long as that read takes.
func (c *Controller) isBootstrapping() bool {
	view := c.cfg.Metadata.View()
	return len(view.Shards()) == 0 && view.RecoveryID() == ""
}

// errUpgradeHeld means that an operator has put the upgrade on hold. It does not count as a failure.
var errUpgradeHeld = errors.New("the upgrade is on hold")

// checkHold returns an error if the upgrade is on hold, or if the hold cannot be read.
func (c *Controller) checkHold(ctx context.Context) error {
	if c.cfg.UpgradeHeld == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, actionTimeout)
	defer cancel()
	held, err := c.cfg.UpgradeHeld(ctx)
	if err == nil && held {
		err = errUpgradeHeld
	}
	return err
}
