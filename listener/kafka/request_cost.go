package kafka

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/decodecost"
)

// Unlike gRPC, the protocol has a result for each element of a request, even for an invalid one. That result takes more
// memory than the decoded element, and a real name can be too short to pay for it. A request may therefore name what
// the cluster has, and some more, regardless of its size.
const (
	// outerBytes is what a handler needs for an element of an outermost list, such as a topic or a group, or for
	// a partition of a fetch.
	outerBytes = 1 << 10
	// innerBytes is what a handler needs for any other element, such as a partition or a config.
	innerBytes = 256
	// freeElements is the number of partitions in the largest topic, and of the groups or transactional ids that a shard
	// can coordinate.
	freeElements = 100_000
	// freeTopics replaces it in any other outermost list, whose results are the largest. It is more than one request can
	// create.
	freeTopics = 25_000
	// maxWaitingSurplus is how many more elements than the cluster has partitions a fetch may have, and still wait for
	// records. A longer one would hold the memory that other requests need for as long as it waits.
	maxWaitingSurplus = 1000
	// minElementBytes is charged even for the free elements, so that they cannot be empty.
	minElementBytes = 64
	// tagsBytes is the size of the map that holds the unknown tagged fields of a struct, and tagBytes that of an entry.
	tagsBytes, tagBytes = 352, 96
	// maxKnownTag is above the tags that kmsg decodes in a request. It keeps the content of any other one encoded.
	maxKnownTag = 15
	// minScannedBytes is the size below which no request can cost much.
	minScannedBytes = 256
)

var errTruncated = errors.New("the request is truncated")

// requestCost describes what a request needs apart from the content of its strings.
type requestCost struct {
	decodedBytes int
	outer, inner int // the elements that get a result
}

// decode decodes a request once there is memory for it and for its results. It returns the bytes that it has acquired
// from s.decoded, which the caller must release even after an error.
func (s *Server) decode(ctx context.Context, req kmsg.Request, body []byte) (held int, err error) {
	var cost requestCost
	key, view := kmsg.Key(req.Key()), s.broker.View()
	if len(body) >= minScannedBytes {
		if cost, _, err = measure(req, body); err == nil {
			err = cost.check(key, len(body), view)
		}
		if err != nil {
			return 0, err
		}
		if n := cost.heldBytes(key, view); n >= decodecost.MinCountedBytes {
			if err := s.decoded.Acquire(ctx, n); err != nil {
				return 0, fmt.Errorf("wait for memory: %w", err)
			}
			held = n
		}
	}
	if err := req.ReadFrom(body); err != nil {
		return held, err
	}
	dropRepeatedQueries(req)
	if max(cost.outer, cost.inner) > view.NumPartitions()+maxWaitingSurplus {
		switch fetch := req.(type) {
		case *kmsg.FetchRequest:
			fetch.MaxWaitMillis = 0
		case *kmsg.ShareFetchRequest:
			fetch.MaxWaitMillis = 0
		}
	}
	return held, nil
}

func (c requestCost) check(key kmsg.Key, size int, view *fsm.View) error {
	freeOuter, perInner := freeTopics+view.NumTopics(), innerBytes
	switch key {
	case kmsg.FindCoordinator, kmsg.DescribeGroups, kmsg.ConsumerGroupDescribe, kmsg.ShareGroupDescribe, kmsg.DeleteGroups,
		kmsg.OffsetFetch, kmsg.DescribeTransactions:
		freeOuter = freeElements + view.NumTopics()
	case kmsg.Fetch:
		perInner = outerBytes
	default:
	}
	outer, inner := max(c.outer-freeOuter, 0), max(c.inner-freeElements-view.NumPartitions(), 0)
	return decodecost.Check("the request", size, c.decodedBytes+c.outer*minElementBytes+outer*outerBytes+inner*perInner)
}

// heldBytes returns what a request counts toward the in-flight limit. The results do not count for a request that waits
// for records or for other members, because it would keep other requests waiting for just as long. Those of a
// fetch count beyond the partitions that exist; see maxWaitingSurplus.
func (c requestCost) heldBytes(key kmsg.Key, view *fsm.View) int {
	switch key {
	case kmsg.Fetch:
		return c.decodedBytes + max(c.inner-view.NumPartitions(), 0)*outerBytes
	case kmsg.ShareFetch, kmsg.JoinGroup, kmsg.SyncGroup:
		return c.decodedBytes
	default:
		return c.decodedBytes + c.outer*outerBytes + c.inner*innerBytes
	}
}

// measure returns the cost of decoding body into req, and the bytes that follow the request. It allocates only on the
// first call for a version.
func measure(req kmsg.Request, body []byte) (cost requestCost, rest []byte, err error) {
	d := costScanner{scanner: scanner{b: body, compact: req.IsFlexible()}}
	if d.field(layoutOf(req.Key(), req.GetVersion()), 0); d.b == nil {
		return cost, nil, errTruncated
	}
	return d.cost, d.b, nil
}

type costScanner struct {
	scanner

	cost requestCost
}

// field skips a field that is nested in depth lists.
func (d *costScanner) field(f *wireField, depth int) {
	switch f.kind {
	case wireFixed:
		d.skip(f.size)
	case wireString:
		d.bytes(2)
	case wireBytes:
		d.bytes(4)
	case wireList:
		d.list(f, depth)
	case wireNullable:
		present := len(d.b) > 0 && int8(d.b[0]) != -1
		if d.skip(1); present {
			d.field(f.element, depth)
		}
	case wireStruct:
		for i := range f.fields {
			d.field(&f.fields[i], depth)
		}
		d.taggedFields(depth)
	}
}

func (d *costScanner) list(f *wireField, depth int) {
	n := d.count()
	d.cost.decodedBytes += n * f.element.size
	switch {
	case depth == 0:
		d.cost.outer += n
	case f.partitions || f.element.kind != wireFixed: // Replicas and acknowledge types get no result.
		d.cost.inner += n
	}
	if f.element.kind == wireFixed {
		d.skip(n * f.element.size)
		return
	}
	for ; n > 0 && d.b != nil; n-- {
		d.field(f.element, depth+1)
	}
}

func (d *costScanner) taggedFields(depth int) {
	if !d.compact {
		return
	}
	b := d.b
	if d.tags(); d.b == nil || b[0] == 0 {
		return
	}
	count, n := binary.Uvarint(b)
	d.cost.decodedBytes += tagsBytes + int(count)*tagBytes
	for b = b[n:]; count > 0 && depth == 0; count-- {
		tag, n := binary.Uvarint(b)
		size, m := binary.Uvarint(b[n:])
		if b = b[n+m+int(size):]; tag <= maxKnownTag { // The field can be a struct with more tags, of two bytes each.
			d.cost.decodedBytes += int(size) / 2 * tagBytes
		}
	}
}
