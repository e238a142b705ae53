package browse

import (
	"context"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/internal/reason"
)

const (
	// searchConcurrency is how many partitions a search scans at a time.
	searchConcurrency = 4
	// searchWindowBytes is the size to which the windows of a backward search grow. Within a window, the search is a
	// sequential reader, so the node prefetches for it and the cache evicts its blocks first.
	searchWindowBytes = 32 << 20
	// searchMemoryBytes is what a search reserves: a read and the matches of a step for each partition being scanned.
	searchMemoryBytes = searchConcurrency * 2 * maxReadBytes
	// progressInterval is how often a search reports its progress.
	progressInterval = 200 * time.Millisecond
)

// SearchRequest is a request to find the records that match a filter.
type SearchRequest struct {
	Source
	Position
	Filter Filter
	// Limit is the number of matches after which the search stops.
	Limit int
}

// Progress describes how far a search has come.
type Progress struct {
	// Scanned and Total count offsets, which include the records that compaction has removed.
	Scanned, Total int64
	// Bytes is the stored size of the batches that were read.
	Bytes   int64
	Matches int
}

// Search scans the records that existed when it was created. It is not safe for concurrent use.
//
// The matches of one partition are returned in order. Partitions take turns, so their matches are interleaved, but not
// sorted by time. A search by key also scans every partition, because producers can choose any partitioner.
type Search struct {
	// Unconfirmed lists the partitions whose leaders did not respond. Their newest records may not be scanned.
	Unconfirmed []int32

	req     SearchRequest
	scope   *scope
	lanes   []*lane
	total   int64
	matches int
	release func()

	scanned, bytes atomic.Int64
}

// Search prepares a search. The caller must call Close.
func (b *Browser) Search(ctx context.Context, req SearchRequest) (*Search, error) {
	if err := checkLimit(req.Limit); err != nil {
		return nil, err
	}
	s, err := b.open(ctx, req.Source)
	if err != nil {
		return nil, err
	}
	select {
	case b.searches <- struct{}{}:
	default:
		return nil, reason.New(reason.TooManyInflightBytes, "this node is running %d searches, which is its limit; retry later or on another node", MaxSearches)
	}
	ctx, cancel := context.WithTimeout(ctx, routing.DefaultDeadline) // a stream has no deadline
	defer cancel()
	var releaseMemory func()
	offsets, bounds, err := s.locate(ctx, req.Position)
	if err == nil {
		releaseMemory, err = b.reserve(ctx, searchMemoryBytes)
	}
	if err != nil {
		<-b.searches
		return nil, err
	}
	lanes := s.lanes(offsets, bounds, req.Backward)
	return &Search{
		Unconfirmed: s.unconfirmed(bounds), req: req, scope: s, lanes: lanes, total: remaining(lanes),
		release: func() { releaseMemory(); <-b.searches },
	}, nil
}

// Close releases the memory and the slot of the search. It must be called once.
func (s *Search) Close() { s.release() }

// Progress returns the current progress.
func (s *Search) Progress() Progress {
	return Progress{Scanned: s.scanned.Load(), Total: s.total, Bytes: s.bytes.Load(), Matches: s.matches}
}

// Run scans until it reaches the limit or the end. It calls onMatches and onProgress from the calling goroutine, and
// the scan pauses while they block.
func (s *Search) Run(ctx context.Context, onMatches func([]Record) error, onProgress func(Progress) error) error {
	ctx, cancel := context.WithCancel(ctx)
	found, done := make(chan []Record), make(chan struct{})
	var scanErr error
	go func() {
		defer close(done)
		scanErr = s.scan(ctx, found)
	}()
	defer func() { cancel(); <-done }()

	ticker := time.NewTicker(progressInterval)
	defer ticker.Stop()
	err := onProgress(s.Progress())
	for err == nil && s.matches < s.req.Limit {
		select {
		case records := <-found:
			records = records[:min(len(records), s.req.Limit-s.matches)]
			s.matches += len(records)
			s.scope.reader.Count(len(records))
			err = onMatches(records)
		case <-ticker.C:
			err = onProgress(s.Progress())
		case <-done:
			return scanErr
		}
	}
	return err
}

// scan gives each lane one step in turn until all lanes are empty.
func (s *Search) scan(ctx context.Context, found chan<- []Record) error {
	queue := make(chan *lane, len(s.lanes))
	for _, l := range s.lanes {
		if l.remaining() > 0 {
			queue <- l
		}
	}
	lanes := len(queue)
	eg, ctx := errgroup.WithContext(ctx)
	for range min(lanes, searchConcurrency) {
		eg.Go(func() error {
			// A step returns only a lane's share of the limit, so that common matches come from all partitions.
			st := step{
				matcher: newMatcher(s.req.Filter), maxRecords: (s.req.Limit + lanes - 1) / lanes, maxBytes: maxReadBytes,
				readBytes: maxReadBytes, windowBytes: searchWindowBytes, onRead: s.onRead,
			}
			for {
				select {
				case l := <-queue:
					if err := s.advance(ctx, l, st, found); err != nil {
						return err
					}
					if l.remaining() > 0 {
						queue <- l
					}
				default:
					return nil // each of the remaining lanes has a goroutine
				}
			}
		})
	}
	return eg.Wait()
}

func (s *Search) onRead(ctx context.Context, bytes int) error {
	s.bytes.Add(int64(bytes))
	return s.scope.reader.Throttle(ctx, bytes)
}

// advance takes one step in a lane.
func (s *Search) advance(ctx context.Context, l *lane, st step, found chan<- []Record) error {
	before := l.remaining()
	records, err := l.next(ctx, st)
	if err != nil {
		return err
	}
	s.scanned.Add(before - l.remaining())
	if len(records) > 0 {
		select {
		case found <- records:
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}
