package recovery

import (
	"context"
	"fmt"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/aborts"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/record"
	"github.com/streamhouse/streamhouse/storage/segment"
)

// readUnfinished returns the parts that the shards of the recovered cluster will abort, by partition id.
func readUnfinished(ctx context.Context, b object.Getter, view *fsm.View) (map[uint64][]record.OpenPart, error) {
	var mu sync.Mutex
	found := make(map[uint64][]record.OpenPart)
	indexes := segment.NewReader(object.RangeReader{Getter: b}, 0)
	eg, ctx := errgroup.WithContext(ctx)
	eg.SetLimit(footerConcurrency)
	for t := range view.Topics() {
		for _, id := range t.PartitionIDs {
			p, ok := view.Partition(id)
			if !ok || !p.HasTransactions() {
				continue
			}
			eg.Go(func() error {
				ctx, cancel := context.WithTimeout(ctx, callTimeout)
				defer cancel()
				parts, err := aborts.Unfinished(ctx, indexes, p)
				if err != nil {
					return fmt.Errorf("topic %s, partition %d: %w", t.Name, p.Number, err)
				}
				if len(parts) > 0 {
					mu.Lock()
					defer mu.Unlock()
					found[id] = parts
				}
				return nil
			})
		}
	}
	return found, eg.Wait()
}
