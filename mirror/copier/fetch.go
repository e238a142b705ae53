package copier

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/mirror/source"
)

const (
	// maxBacklogPartitions limits a backlog fetch, because the broker looks up every partition even if the response is full.
	maxBacklogPartitions = 64
	// Fetches start at minFetchBytes. They double while they are full and take less than slowFetch, and otherwise shrink.
	// An idle stream thus reserves little memory, and a slow network does not make every fetch time out.
	minFetchBytes = 1 << 20
	slowFetch     = 2 * time.Second
	// overheadBytes estimates the memory for each partition of a response, and for each batch in addition to its bytes.
	overheadBytes = 96
	// smallBatchBytes is the size of the batches whose overhead a fetch reserves.
	smallBatchBytes = 1 << 10
	// maxEmptyFetches is how often a partition that is behind gets no records before it is fetched alone to find out why.
	maxEmptyFetches = 5
	// maxUnseen is the time in which a topic is assumed not to be deleted, created and filled beyond our end again.
	maxUnseen = 2 * time.Second
)

// lane holds the state of a stream's requests to one broker.
type lane struct {
	// schedule sorts the partitions that are ready into these lists.
	unchecked, behind, caughtUp []*partition

	isChecking, isFetching bool
	polledLast             bool
	pollAt, backlogAt      time.Time
	fetchBytes             int64
}

func (s *stream) lane(broker int32) *lane {
	if s.lanes[broker] == nil {
		s.lanes[broker] = &lane{}
	}
	return s.lanes[broker]
}

func (l *lane) add(p *partition) {
	switch {
	case p.step == checking:
		l.unchecked = append(l.unchecked, p)
	case p.behind:
		l.behind = append(l.behind, p)
	default:
		l.caughtUp = append(l.caughtUp, p)
	}
}

// response is the result of a fetch job.
type response struct {
	sentAt time.Time
	took   time.Duration
	// bytes is the size of the received batches. The receiver of the response must release heldBytes.
	bytes, heldBytes int64
	partitions       []fetched
}

// fetched is one partition of a response. The chunk is valid even if there is an error.
type fetched struct {
	chunk

	present                bool
	sourceStart, sourceEnd int64
	err                    error
}

// fetchIfDue starts a poll or a backlog fetch. They take turns if both are due.
func (s *stream) fetchIfDue(ctx context.Context, l *lane, now time.Time) {
	backlog := len(l.behind) > 0 && s.due(now, l.backlogAt)
	partitions := l.caughtUp
	switch {
	case len(l.caughtUp) > 0 && s.due(now, l.pollAt) && (!backlog || !l.polledLast):
		l.polledLast = true
		l.pollAt = now.Add(pause.AlignedFrom(now, min(max(s.interval/pollsPerInterval, minPollInterval), maxPollInterval)))
	case backlog:
		slices.SortStableFunc(l.behind, func(a, b *partition) int { return cmp.Compare(a.turn, b.turn) })
		l.polledLast, partitions = false, l.behind[:min(len(l.behind), maxBacklogPartitions)]
		if partitions[0].emptyFetches >= maxEmptyFetches {
			partitions = partitions[:1]
		}
	default:
		return
	}
	l.isFetching, l.fetchBytes = true, min(max(l.fetchBytes, minFetchBytes), s.memory.fetchBytes())
	copies, maxBytes := claim(partitions), l.fetchBytes
	s.start(func() func() {
		res := response{partitions: make([]fetched, len(copies))}
		err := s.fetch(ctx, copies, maxBytes, &res)
		return func() { s.applyResponse(l, partitions, &res, err) }
	})
}

func (s *stream) applyResponse(l *lane, partitions []*partition, res *response, err error) {
	progress, now := false, time.Now()
	for i, p := range partitions {
		f := &res.partitions[i]
		advanced := f.end > f.base
		if advanced || i == 0 {
			s.turns++
			p.turn = s.turns
		}
		s.open.add(p, f.chunk)
		if !s.finish(p, cmp.Or(err, f.err)) || !f.present {
			continue
		}
		p.behind, p.sourceStart = f.end < f.sourceEnd, f.sourceStart
		if !p.behind {
			p.caughtUpAt = res.sentAt
		}
		if advanced || !p.behind {
			progress, p.emptyFetches, p.seenAt = true, 0, now
			if !p.uploadFailed || p.committed == f.end {
				p.clearError()
			}
		} else if i == 0 {
			p.emptyFetches++
		}
	}
	s.open.heldBytes += res.heldBytes
	if l.isFetching = false; !progress {
		l.backlogAt = now.Add(minBackoff)
	}
	switch {
	case res.took < slowFetch && res.bytes > l.fetchBytes/2:
		l.fetchBytes *= 2
	case res.took >= slowFetch || len(l.behind) == 0:
		l.fetchBytes /= 2
	}
}

// fetch requests and converts the next batches of partitions that have the same leader.
func (s *stream) fetch(ctx context.Context, partitions []partition, maxBytes int64, res *response) error {
	src, err := s.cfg.Sources.Get(s.link.mirror)
	if err != nil {
		return err
	}
	var keptBytes int64
	defer func() {
		s.memory.resize(res.heldBytes, keptBytes)
		res.heldBytes = keptBytes
	}()
	raw, err := s.request(ctx, src, partitions, maxBytes, res)
	if err != nil {
		return err
	}
	replaced := s.findReplaced(ctx, src, partitions, raw, res.sentAt)
	batches := 0
	for i, part := range raw.Partitions {
		p, f := &partitions[i], &res.partitions[i]
		if f.err = replaced[p.topic.Name]; f.err == nil && part != nil {
			*f = s.accept(p, part, i == 0)
			batches += len(f.batches)
		}
	}
	if batches > 0 { // Any batch keeps the whole response in memory.
		keptBytes = res.bytes + int64(len(partitions)+batches)*overheadBytes
	}
	return nil
}

// request sends a fetch as soon as the limits allow. It leaves its reservation in res.heldBytes.
func (s *stream) request(ctx context.Context, src *source.Client, partitions []partition, maxBytes int64, res *response) (raw source.Fetched, err error) {
	targets := make([]source.FetchTarget, len(partitions))
	for i := range partitions {
		targets[i] = partitions[i].target
	}
	slots := s.link.slots(targets[0].Leader).fetches
	if err := slots.Acquire(ctx, 1); err != nil {
		return raw, err
	}
	defer slots.Release(1)
	if maxBytes, err = s.link.throttle.admit(ctx, maxBytes); err != nil {
		return raw, err
	}
	defer func() { s.link.throttle.settle(maxBytes, res.bytes) }()
	if res.heldBytes, err = s.memory.reserve(ctx, s.link.responseBytes(maxBytes)+(int64(len(targets))+maxBytes/smallBatchBytes+1)*overheadBytes); err != nil {
		return raw, err
	}
	res.sentAt = time.Now()
	if partitions[0].emptyFetches < maxEmptyFetches {
		raw, err = src.Fetch(ctx, targets, int(maxBytes))
	} else {
		ctx, cancel := context.WithTimeout(ctx, jobTimeout)
		defer cancel()
		raw = source.Fetched{Partitions: make([]*kmsg.FetchResponseTopicPartition, 1), ByName: true}
		raw.Partitions[0], err = src.FetchOne(ctx, targets[0], int(maxBytes))
	}
	if res.took = time.Since(res.sentAt); err != nil {
		return raw, err
	}
	for _, p := range raw.Partitions {
		if p != nil {
			res.bytes += int64(len(p.RecordBatches))
		}
	}
	if res.bytes > maxBytes {
		s.link.expectBatch(min(res.bytes, int64(s.cfg.MaxBatchBytes)))
	}
	return raw, nil
}

// accept converts one partition of a response. first means that it was the first one in the request.
func (s *stream) accept(p *partition, part *kmsg.FetchResponseTopicPartition, first bool) fetched {
	offset := p.target.Offset
	if part.ErrorCode != 0 {
		err := source.CodeError(part.ErrorCode, fmt.Sprintf("fetch offset %d", offset))
		if errors.Is(err, kerr.CorruptMessage) {
			err = badBatch(offset, err)
		}
		return fetched{err: err}
	}
	if part.LastStableOffset < 0 { // A broker without transactions may omit it.
		part.LastStableOffset = part.HighWatermark
	}
	f := fetched{present: true, sourceStart: part.LogStartOffset, sourceEnd: part.LastStableOffset}
	f.chunk, f.err = convert(part, offset, s.cfg.MaxBatchBytes, first)
	if first && p.emptyFetches >= maxEmptyFetches && f.err == nil && f.end == offset && offset < f.sourceEnd {
		if len(part.RecordBatches) > 0 {
			f.err = badBatch(offset, fmt.Errorf("its offsets are not between %d and the last stable offset %d", offset, f.sourceEnd))
		} else {
			f.end = f.sourceEnd // FetchOne has confirmed that compaction left no batches.
		}
	}
	return f
}

// findReplaced returns an error for each topic whose part of a response may come from another topic with the same name. A
// recreated topic can have the same leader epoch as before, so without topic IDs only its records reveal it. They are
// compared if the response would delete records here, or if it has records after a time without fetches.
func (s *stream) findReplaced(ctx context.Context, src *source.Client, partitions []partition, raw source.Fetched, sentAt time.Time) map[string]error {
	if !raw.ByName {
		return nil
	}
	var mu sync.Mutex
	var group errgroup.Group
	group.SetLimit(checksPerBroker)
	errs, compared := make(map[string]error), make(map[string]bool)
	for i, part := range raw.Partitions {
		p := &partitions[i]
		if compared[p.topic.Name] || part == nil || part.ErrorCode != 0 {
			continue
		}
		if part.LogStartOffset <= p.sourceStart && (len(part.RecordBatches) == 0 || sentAt.Sub(p.seenAt) <= maxUnseen) {
			continue
		}
		if known, ok := s.cfg.Metadata.View().Partition(p.id); ok && len(known.Segments) > 0 {
			compared[p.topic.Name] = true
			group.Go(func() error {
				if err := s.compareNewest(ctx, src, p.target, known, part.LogStartOffset); err != nil {
					mu.Lock()
					defer mu.Unlock()
					// The error does not wrap the fault, which the next check finds again in the right partition.
					errs[p.topic.Name] = errors.New("compare the newest records: " + err.Error())
				}
				return nil
			})
		}
	}
	_ = group.Wait() // errs holds the errors
	return errs
}
