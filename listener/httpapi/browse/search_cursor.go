package browse

import (
	"context"
	"fmt"
	"hash/fnv"
	"math"
	"slices"

	"github.com/streamhouse/streamhouse/broker/fetch"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// fingerprint identifies everything that decides whether a record matches. It is never 0.
func (r SearchRequest) fingerprint() int64 {
	f, field := r.Filter, Field{}
	if f.Field != nil {
		field = *f.Field
	}
	h := fnv.New64a()
	_, _ = fmt.Fprintf(h, "%t %q %q %t %q %q %q %q %q %t %t %t %q %q %q",
		f.Key != nil, f.Key, f.HeaderKey, f.HeaderValue != nil, f.HeaderValue, f.Text, field.path, field.operator, field.operand, field.quoted,
		r.Isolation == fetch.ReadUncommitted, r.Decode, r.AvroBytes, r.KeyFormat, r.ValueFormat)
	return int64(h.Sum64() | 1)
}

// start positions a search without a cursor.
func (s *Search) start(ctx context.Context) error {
	at := s.req.Position
	s.origin = s.scope.newCursor(at)
	s.origin.fingerprint, s.origin.exhaustive = s.req.fingerprint(), at.Exhaustive
	if at.TimestampMs != nil {
		s.origin.startMs = *at.TimestampMs
	}
	return s.addPartitions(ctx, at)
}

// addPartitions adds a track for each partition of the scope.
func (s *Search) addPartitions(ctx context.Context, at Position) error {
	offsets, bounds, err := s.scope.locate(ctx, at)
	if err != nil {
		return err
	}
	lanes := s.scope.lanes(offsets, bounds, at.Backward)
	early, err := s.scope.narrow(ctx, lanes, bounds, at.Exhaustive)
	if err != nil {
		return err
	}
	s.origin.early, s.origin.unconfirmed = union(s.origin.early, early), union(s.origin.unconfirmed, s.scope.unconfirmed(bounds))
	for _, l := range lanes {
		s.later = append(s.later, newTrack(l, math.MinInt64))
	}
	return nil
}

func union(a, b []int32) []int32 {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
}

// resume positions a search at its cursor, which holds one group of lanes. The later groups start from scratch.
func (s *Search) resume(ctx context.Context) error {
	c, err := s.scope.adopt(ctx, s.req.Cursor, s.req.Position)
	switch {
	case err != nil:
		return err
	case c.fingerprint == 0:
		return reason.Invalid("cursor", "belongs to a page or a tail; expected the cursor of a search")
	case c.fingerprint != s.req.fingerprint():
		return reason.Invalid("cursor", "belongs to a search with another filter, decoding or isolation; repeat those, or start without a cursor")
	}
	s.origin, s.scope.first = c, c.first
	numbers := s.scope.partitions()[:len(c.offsets)]
	bounds, err := s.scope.reader.Bounds(ctx, numbers, true)
	if err != nil {
		return err
	}
	for i, number := range numbers {
		l := &lane{scope: s.scope, partition: number, backward: c.backward, from: c.offsets[i], to: c.ends[i]}
		if c.backward {
			l.from, l.to = l.to, l.from
		}
		l.endsEarly = slices.Contains(c.early, number)
		// An offset beyond the end means that the cluster was recovered and has lost the newest records.
		if err := bounds[i].Check(max(l.to, bounds[i].Start)); err != nil && l.remaining() > 0 {
			return err
		}
		s.later = append(s.later, newTrack(l, c.laneTimes[i]))
	}
	if s.scope.first += int32(len(numbers)); len(numbers) < MaxMergedPartitions || len(s.scope.partitions()) == 0 {
		return nil
	}
	at := Position{Backward: c.backward, Exhaustive: c.exhaustive}
	if c.startMs >= 0 {
		at.TimestampMs = &c.startMs
	}
	return s.addPartitions(ctx, at)
}

// snapshotLocked returns the progress of the search, with a cursor that stays before every match that was not taken.
func (s *Search) snapshotLocked() Progress {
	p, c := s.progress, s.origin
	c.first = s.group[0].passed.partition
	places := make([]bookmark, len(s.group))
	for i, t := range s.group {
		if places[i] = t.next; t.surplus != nil {
			places[i] = *t.surplus
		}
	}
	for _, m := range slices.Backward(s.ranked) {
		places[m.rank.partition-c.first] = m.before
	}
	c.offsets, c.ends, c.laneTimes = make([]int64, len(places)), make([]int64, len(places)), make([]int64, len(places))
	p.More = len(s.later) > 0
	for i, at := range places {
		l := s.group[i].rest(at)
		c.offsets[i], c.ends[i], c.laneTimes[i] = l.position(), l.farEnd(), at.time
		if l.remaining() > 0 {
			p.More = true
		} else if i > 0 {
			c.laneTimes[i] = c.laneTimes[i-1] // It no longer matters, and this is the shortest to encode.
		}
		p.Examined, p.Skipped = p.Examined+at.examined, p.Skipped+l.skipped()
	}
	if c.partition != AllPartitions {
		c.first = 0
	}
	p.Cursor = c.String()
	return p
}
