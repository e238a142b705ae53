// Package browse reads topics for people and scripts: in pages, as a live tail, or in a search.
//
// A request has one lane for each partition that it reads. A lane is the range of offsets that remains to be read, and
// it shrinks from the front or from the back. Pages, tails and searches merge their lanes by time. The node keeps no
// state between requests, because a cursor holds the position of every lane.
package browse

import (
	"context"
	"strconv"

	"github.com/streamhouse/streamhouse/broker"
	"github.com/streamhouse/streamhouse/broker/fetch"
	"github.com/streamhouse/streamhouse/broker/inflight"
	"github.com/streamhouse/streamhouse/broker/registry"
	"github.com/streamhouse/streamhouse/internal/connlimit"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/internal/timerange"
	"github.com/streamhouse/streamhouse/schema/avro"
)

const (
	// AllPartitions selects every partition of a topic.
	AllPartitions = -1
	// MaxMergedPartitions limits the partitions of a page or a tail. Each of them costs a read for every page, and a
	// few bytes in the cursor. A search merges groups of this many partitions.
	MaxMergedPartitions = 2000
	// MaxRecords limits the records in a page, and the matches of a search.
	MaxRecords = 1000
	// MaxPageBytes limits the size of the records in a page or an event. The first record may exceed it.
	MaxPageBytes = 2 << 20
	// MaxSearches limits the concurrent searches on a node.
	MaxSearches = 8
	// MaxSearchesPerUser limits the searches of one user, or of one host without credentials.
	MaxSearchesPerUser = 3
)

// Browser serves pages, tails and searches. It is safe for concurrent use.
type Browser struct {
	broker   *broker.Broker
	memory   *inflight.Limiter
	searches connlimit.Limiter
	// decoders is held while a read is decoded, and oversized for a read that does not fit into memory.
	decoders, oversized slots
	// rangePageBytes is a field so that tests can lower it.
	rangePageBytes int
}

// New returns a Browser that uses a share of the node's limiter for responses.
func New(b *broker.Broker, responses *inflight.Limiter) *Browser {
	return &Browser{
		broker: b, memory: responses.Share(max(responses.MaxBytes()/memoryDivisor, 1)),
		searches: connlimit.Limiter{Total: MaxSearches, PerHost: MaxSearchesPerUser},
		decoders: make(slots, maxDecoders), oversized: make(slots, 1), rangePageBytes: rangePageBytes,
	}
}

// Source says what a request reads.
type Source struct {
	Topic string
	// Partition is a partition number, or AllPartitions.
	Partition int32
	// MaxValueBytes truncates the keys, values and headers of the returned records. 0 means no limit.
	MaxValueBytes int
	// Isolation is fetch.ReadCommitted or fetch.ReadUncommitted.
	Isolation fetch.Isolation
	// Decode adds the JSON of the keys and values that name a schema, and makes a filter match that JSON too.
	Decode bool
	// AvroBytes selects how Decode reads a payload whose whole schema has the type bytes.
	AvroBytes avro.BytesEncoding
	// KeyFormat and ValueFormat, unless they are empty, decode every key or value. They take precedence over a schema.
	KeyFormat, ValueFormat Format
}

// Position says where a read starts. By default, that is the start of the log, or its end if Backward is set.
type Position struct {
	// Backward reads the records before the position, newest first.
	Backward bool
	// At most one of Offset and TimestampMs may be set. Offset requires a single partition.
	Offset, TimestampMs *int64
	// SinceMs and UntilMs leave out the records with an earlier timestamp than SinceMs, or at least UntilMs.
	SinceMs, UntilMs *int64
	// Exhaustive reads every partition to its end, however long after UntilMs the rest was uploaded.
	Exhaustive bool
}

// scope is the set of partitions that a request reads.
type scope struct {
	Source
	browser *Browser
	reader  *fetch.TopicReader
	schemas *registry.Decoder // nil unless Decode is set
	times   timerange.Range
	// first leaves out the lower partitions, which a search has finished.
	first int32
}

func (b *Browser) open(ctx context.Context, src Source) (*scope, error) {
	reader, err := b.broker.Reader().OpenTopic(ctx, src.Topic)
	if err != nil {
		return nil, err
	}
	reader.SetIsolation(src.Isolation)
	if src.Partition != AllPartitions {
		err = reader.Require(ctx, src.Partition)
	}
	s := &scope{Source: src, browser: b, reader: reader, times: timerange.All()}
	if src.Decode {
		s.schemas = b.broker.Registry().NewDecoder(reader.Topic().SchemaContext(), src.Topic, src.AvroBytes)
	}
	return s, err
}

// partitions returns the numbers of the partitions in ascending order.
func (s *scope) partitions() []int32 {
	if s.Partition != AllPartitions {
		return []int32{s.Partition}
	}
	numbers := make([]int32, len(s.reader.Topic().PartitionIDs)-int(s.first))
	for i := range numbers {
		numbers[i] = s.first + int32(i)
	}
	return numbers
}

// checkMergeable returns an error if the scope has too many partitions for a page or a tail.
func (s *scope) checkMergeable() error {
	if n := len(s.reader.Topic().PartitionIDs); s.Partition == AllPartitions && n > MaxMergedPartitions {
		return reason.Invalid("partition", "must be set, because topic %q has %d partitions and at most %d can be read together", s.Topic, n, MaxMergedPartitions).
			With("limit", strconv.Itoa(MaxMergedPartitions))
	}
	return nil
}

// locate returns the offset of a position in each partition, and the bounds of the partitions.
func (s *scope) locate(ctx context.Context, at Position) (offsets []int64, bounds []fetch.Bounds, err error) {
	numbers := s.partitions()
	switch {
	case at.Offset != nil && at.TimestampMs != nil:
		return nil, nil, reason.Invalid("offset", "must not be set together with timestamp_ms")
	case at.Offset != nil && len(numbers) > 1:
		return nil, nil, reason.Invalid("partition", "must be set if offset is set")
	case at.TimestampMs != nil:
		if offsets, err = s.reader.FindTime(ctx, numbers, *at.TimestampMs); err != nil {
			return nil, nil, err
		}
	}
	bounds, err = s.reader.Bounds(ctx, numbers, true)
	if err != nil || offsets != nil {
		return offsets, bounds, err
	}
	if at.Offset != nil {
		return []int64{*at.Offset}, bounds, bounds[0].Check(*at.Offset)
	}
	offsets = make([]int64, len(bounds))
	for i, b := range bounds {
		if offsets[i] = b.Start; at.Backward {
			offsets[i] = b.End
		}
	}
	return offsets, bounds, nil
}

// lanes returns a lane for each partition, which runs from its offset to one of its bounds.
func (s *scope) lanes(offsets []int64, bounds []fetch.Bounds, backward bool) []*lane {
	if s.schemas != nil { // the new bounds may include records with new schemas
		s.schemas.Reset()
	}
	lanes := make([]*lane, len(offsets))
	for i, number := range s.partitions() {
		l := &lane{scope: s, partition: number, backward: backward, from: offsets[i], to: bounds[i].End}
		if backward {
			l.from, l.to = bounds[i].Start, offsets[i]
			if bounds[i].Confirmed {
				l.to = min(l.to, bounds[i].End)
			}
		}
		lanes[i] = l
	}
	return lanes
}

// unconfirmed returns the partitions whose leaders have not confirmed the bounds.
func (s *scope) unconfirmed(bounds []fetch.Bounds) (numbers []int32) {
	for i, number := range s.partitions() {
		if !bounds[i].Confirmed {
			numbers = append(numbers, number)
		}
	}
	return numbers
}

func checkLimit(limit int) error {
	if limit < 1 || limit > MaxRecords {
		return reason.Invalid("limit", "got %d; must be between 1 and %d", limit, MaxRecords)
	}
	return nil
}
