package harness

import (
	"context"
	"errors"
	"fmt"
	"time"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// stallTimeout limits the wait for one record instead of the whole read, because a long test has gigabytes to read.
const stallTimeout = 2 * time.Minute

// ReadBack calls f for each record of a partition from offset 0 up to end. It fails if the read stalls.
func (n *Node) ReadBack(ctx context.Context, topic string, partition int32, end int64, f func(*streamhousev1.ConsumedRecord) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watchdog := time.AfterFunc(stallTimeout, func() { cancel(fmt.Errorf("no record for %v", stallTimeout)) })
	defer watchdog.Stop()
	err := n.Read(ctx, topic, partition, 0, end, func(r *streamhousev1.ConsumedRecord) error {
		watchdog.Reset(stallTimeout)
		return f(r)
	})
	if err != nil {
		return errors.Join(err, context.Cause(ctx))
	}
	return nil
}
