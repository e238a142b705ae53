package metadata

import (
	"context"
	"errors"
	"fmt"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
)

// ProposeAll proposes commands in order and returns one error for each. fsm.Batches packs the commands into log
// entries. If an entry fails for a reason other than a rejection, ProposeAll stops and returns that error for all
// remaining commands.
func ProposeAll(ctx context.Context, p Proposer, featureLevel uint32, commands []*metav1.Command) []error {
	errs := make([]error, 0, len(commands))
	for cmd := range fsm.Batches(featureLevel, commands) {
		res, err := p.Propose(ctx, cmd)
		_, rejected := errors.AsType[*fsm.Rejection](err)
		batch := cmd.GetBatch()
		if err == nil && len(res.GetResults()) != len(batch.GetCommands()) {
			err = fmt.Errorf("%w: got %d results for %d commands", errBadResult, len(res.GetResults()), len(batch.GetCommands()))
		}
		switch {
		case batch == nil && (err == nil || rejected):
			errs = append(errs, err)
		case err == nil:
			for _, r := range res.GetResults() {
				errs = append(errs, rejectionOf(r))
			}
		default:
			for len(errs) < len(commands) {
				errs = append(errs, err)
			}
			return errs
		}
	}
	return errs
}

// checkCommand rejects a command that would stop the replicas when they apply it. The check cannot be part of Apply,
// because replicas of different versions would reach different results.
func checkCommand(c *metav1.Command) error {
	if c.GetCommand() == nil {
		return fmt.Errorf("%w: this node does not support the command", ErrBadCommand)
	}
	if level := c.GetSetFeatureLevel().GetLevel(); level > fsm.FeatureLevel {
		return fmt.Errorf("%w: this node does not support feature level %d", ErrBadCommand, level)
	}
	for _, inner := range c.GetBatch().GetCommands() {
		if err := checkCommand(inner); err != nil {
			return err
		}
	}
	return nil
}
