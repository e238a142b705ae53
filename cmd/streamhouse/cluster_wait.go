package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/clienterr"
	"github.com/streamhouse/streamhouse/internal/pause"
)

const statusPollInterval = 500 * time.Millisecond

// pollChange polls the cluster status until check fails or reports that nothing of the change remains. It keeps polling
// while the cluster is unavailable. After a timeout, its error describes what remains.
func pollChange(ctx context.Context, admin *client.Admin, change string, check func(client.Cluster) (remaining string, err error)) error {
	var last error
	deadline, hasDeadline := ctx.Deadline()
	for {
		switch c, err := admin.ClusterStatus(ctx); {
		case err == nil:
			remaining, err := check(c)
			if err != nil || remaining == "" {
				return err
			}
			last = errors.New(remaining)
		case ctx.Err() == nil && !clienterr.IsUnavailable(err):
			return err
		case last != nil && hasDeadline && !time.Now().Before(deadline):
			// The request that is in flight at the deadline must not hide what remains. It can fail before ctx is done.
		default:
			last = err
		}
		if err := pause.For(ctx, statusPollInterval); errors.Is(err, context.Canceled) {
			return err
		} else if err != nil {
			return fmt.Errorf("timed out waiting for %s, which continues in the background: %w", change, last)
		}
	}
}

func describeOutdated(c client.Cluster) string {
	return c.AskedNode + " cannot reach the metadata group, so its status may be stale"
}
