package scrub

import (
	"context"
	"slices"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
)

// share holds the segments of an object whose partitions belong to one shard. An object has several shares after some of
// its partitions have moved.
type share struct {
	shard   uint32
	entries []*metav1.SegmentEntry
	// moved means that the log of another shard may have the records.
	moved bool
}

// add adds a segment of a partition to the listing.
func (l *listing) add(p *fsm.Partition, e *metav1.SegmentEntry) {
	i := slices.IndexFunc(l.shares, func(sh share) bool { return sh.shard == p.Shard })
	if i < 0 {
		i, l.shares = len(l.shares), append(l.shares, share{shard: p.Shard})
	}
	sh := &l.shares[i]
	l.entries, sh.entries, sh.moved = append(l.entries, e), append(sh.entries, e), sh.moved || p.MovedMs != 0
}

// shards returns the shards that have segments in the object.
func (l *listing) shards() (numbers []uint32) {
	for _, sh := range l.shares {
		numbers = append(numbers, sh.shard)
	}
	return numbers
}

// rewrite rebuilds the segments of an object that the logs on this node contain, and returns their number. It returns a
// permanent error only if it has rebuilt none.
func (s *Scrubber) rewrite(ctx context.Context, name string, l listing) (segments int, err error) {
	var permanent error
	for _, sh := range l.shares {
		rebuilt := 0
		for _, number := range s.sourcesOf(sh) {
			n := 0
			if err = s.replicaError(number); err == nil {
				n, err = s.cfg.Rewrite(ctx, number, name, sh.entries)
			}
			if segments += n; err != nil && !isPermanent(err) {
				return segments, err
			}
			if permanent == nil {
				permanent = err
			}
			if rebuilt += n; rebuilt >= len(sh.entries) {
				break
			}
		}
	}
	if segments > 0 {
		return segments, nil
	}
	return 0, permanent
}

// sourcesOf returns the shards whose logs may have the records of a share, starting with its own.
func (s *Scrubber) sourcesOf(sh share) []uint32 {
	numbers := []uint32{sh.shard}
	if !sh.moved {
		return numbers
	}
	for _, r := range s.cfg.Replicas() {
		if !r.IsMetadata && r.Shard != sh.shard {
			numbers = append(numbers, r.Shard)
		}
	}
	return numbers
}
