package routing

import (
	"slices"

	"github.com/streamhouse/streamhouse/internal/reason"
)

// An element of these lists takes a few bytes in another node's request, but up to a kilobyte to serve.
const (
	// maxSurplusPartitions limits the partitions that are repeated or unknown.
	maxSurplusPartitions = 10_000
	// maxListElements is twice as many offsets, settlements or locks as a node forwards at a time.
	maxListElements = 20_000
)

func checkLength(field string, length, limit int) error {
	if length > limit {
		return reason.Invalid(field, "got %d elements; the limit is %d", length, limit)
	}
	return nil
}

// checkPartitionIDs keeps the memory of a request in proportion to the cluster. The error can be retried, because the
// metadata of either node may lag.
func (s *service) checkPartitionIDs(ids []uint64) error {
	if len(ids) <= maxSurplusPartitions || s.cfg.View == nil {
		return nil
	}
	view, surplus := s.cfg.View(), len(ids)
	for _, id := range slices.Compact(slices.Sorted(slices.Values(ids))) {
		if _, ok := view.Partition(id); ok {
			surplus--
		}
	}
	if surplus > maxSurplusPartitions {
		return reason.New(reason.ReplicaNotReady, "%d partitions of the request are repeated or unknown to this node; the limit is %d",
			surplus, maxSurplusPartitions)
	}
	return nil
}

// distinct returns a list without its repetitions, each of which could get a large result.
func distinct[T comparable](list []T) []T {
	seen := make(map[T]bool)
	return slices.DeleteFunc(slices.Clone(list), func(element T) bool {
		repeated := seen[element]
		seen[element] = true
		return repeated
	})
}
