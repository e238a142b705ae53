package browse

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/streamhouse/streamhouse/broker/inflight"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/internal/reason"
)

const (
	// searchConcurrency is how many partitions a search scans at a time.
	searchConcurrency = 4
	// searchWindowBytes is the size to which the windows of a backward search grow. Within a window, the search is a
	// sequential reader, so the node prefetches for it and the cache evicts its blocks first.
	searchWindowBytes = 32 << 20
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
	// Scanned and Total count offsets, which include the records that compaction has removed. In a topic without
	// compaction, both exclude the markers and aborted records that the search has passed.
	Scanned, Total int64
	// Examined counts the records to which the filter was applied.
	Examined int64
	// Skipped counts the scanned offsets whose records were lost before a recovery, or deleted during the search.
	Skipped int64
	// Bytes is the stored size of the batches that were read.
	Bytes   int64
	Matches int
}

// Search scans the records that existed when it was created. A forward search of a compacted topic also scans those that
// are uploaded while it runs. It is not safe for concurrent use.
//
// The matches of one partition are returned in order. Partitions take turns, so their matches are interleaved, but not
// sorted by time. A search by key also scans every partition, because producers can choose any partitioner.
type Search struct {
	// Unconfirmed lists the partitions whose leaders did not respond. Their newest records may not be scanned.
	Unconfirmed []int32

	req     SearchRequest
	scope   *scope
	lanes   []*lane
	matches int
	release func()

	mu       sync.Mutex
	progress Progress // guarded by mu; without Matches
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
	release, err := b.admitSearch(ctx)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, routing.DefaultDeadline) // a stream has no deadline
	defer cancel()
	offsets, bounds, err := s.locate(ctx, req.Position)
	if err != nil {
		release()
		return nil, err
	}
	lanes := s.lanes(offsets, bounds, req.Backward)
	return &Search{
		Unconfirmed: s.unconfirmed(bounds), req: req, scope: s, lanes: lanes, progress: Progress{Total: remaining(lanes)},
		release: release,
	}, nil
}

// admitSearch takes one of the caller's slots for a search.
func (b *Browser) admitSearch(ctx context.Context) (release func(), err error) {
	user, host := b.broker.Auth().Identify(ctx)
	owner := "user " + user
	if user == "" {
		owner = "host " + host
	}
	if release, err = b.searches.AdmitHost(owner); err != nil {
		return nil, reason.New(reason.TooManyInflightBytes,
			"too many searches are running; a node allows %d for each user and %d in total; retry later or on another node", MaxSearchesPerUser, MaxSearches)
	}
	return release, nil
}

// Close releases the slot of the search. It must be called once.
func (s *Search) Close() { s.release() }

// Progress returns the current progress.
func (s *Search) Progress() Progress {
	s.mu.Lock()
	defer s.mu.Unlock()
	p := s.progress
	p.Matches = s.matches
	return p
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
			s.scope.count(ctx, records)
			err = s.deliver(ctx, records, onMatches)
		case <-ticker.C:
			err = onProgress(s.Progress())
		case <-done:
			return scanErr
		}
	}
	return err
}

// deliver waits for the memory of a response with the given matches, and passes them on.
func (s *Search) deliver(ctx context.Context, records []Record, onMatches func([]Record) error) error {
	bytes := 0
	for i := range records {
		bytes += records[i].cost()
	}
	if err := inflight.Reserve(ctx, s.scope.browser.capped(2*bytes)); err != nil { // encoding expands the records
		return err
	}
	return onMatches(records)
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
				readBytes: maxReadBytes, windowBytes: searchWindowBytes, reserves: true, onRead: s.onRead,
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
	s.mu.Lock()
	s.progress.Bytes += int64(bytes)
	s.mu.Unlock()
	return s.scope.reader.Throttle(ctx, bytes)
}

// count adds a step to the progress.
func (s *Search) count(offsets, skipped, examined int64) {
	hidden := offsets - skipped - examined
	if _, compacted := s.scope.reader.Topic().CompactionConfig(); compacted {
		hidden = 0 // a read does not tell the gaps of transactions from those of compaction
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.progress.Scanned += offsets - hidden
	s.progress.Total -= hidden
	s.progress.Skipped += skipped
	s.progress.Examined += examined
}

// advance takes one step in a lane.
func (s *Search) advance(ctx context.Context, l *lane, st step, found chan<- []Record) error {
	before, skipped, examined := l.remaining(), l.skipped(), l.examined
	records, err := l.next(ctx, st)
	if err != nil {
		return err
	}
	s.count(before-l.remaining(), l.skipped()-skipped, l.examined-examined)
	if added := l.extend(); added > 0 {
		s.mu.Lock()
		s.progress.Total += added
		s.mu.Unlock()
	}
	if len(records) > 0 {
		select {
		case found <- records:
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}
