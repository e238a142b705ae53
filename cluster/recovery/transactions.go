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

// readUnfinished returns the parts that the shards of the recovered cluster will abort, and the partitions for which it
// cannot tell, because their last index is corrupt or missing. Both are indexed by partition id.
func readUnfinished(ctx context.Context, b object.Getter, view *fsm.View) (found map[uint64][]record.OpenPart, unreadable map[uint64]bool, err error) {
	var mu sync.Mutex
	found, unreadable = make(map[uint64][]record.OpenPart), make(map[uint64]bool)
	indexes := segment.NewReader(object.RangeReader{Getter: b}, 0)
	eg, ctx := errgroup.WithContext(ctx)
	eg.SetLimit(footerConcurrency)
	for t := range view.StoredTopics() {
		for _, id := range t.PartitionIDs {
			p, ok := view.Partition(id)
			if !ok || !p.HasTransactions() {
				continue
			}
			eg.Go(func() error {
				ctx, cancel := context.WithTimeout(ctx, callTimeout)
				defer cancel()
				parts, err := aborts.Unfinished(ctx, indexes, p)
				mu.Lock()
				defer mu.Unlock()
				switch {
				case aborts.Unreadable(err):
					unreadable[id] = true
				case err != nil:
					return fmt.Errorf("topic %s, partition %d: %w", t.Name, p.Number, err)
				case len(parts) > 0:
					found[id] = parts
				}
				return nil
			})
		}
	}
	return found, unreadable, eg.Wait()
}
