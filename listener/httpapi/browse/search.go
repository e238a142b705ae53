package browse

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/streamhouse/streamhouse/broker/inflight"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// progressInterval is how often a search reports its progress.
const progressInterval = 200 * time.Millisecond

// SearchRequest is a request to find the records that match a filter.
type SearchRequest struct {
	Source
	Position
	Filter Filter
	// Cursor continues an earlier search with the same filter. It takes precedence over Position.
	Cursor string
	// Limit is the number of matches after which the search stops.
	Limit int
}

// Progress describes how far a request of a search has come.
type Progress struct {
	// Cursor resumes the search after the matches that were passed on so far, on any node.
	Cursor string
	// More means that the cursor has not reached the end.
	More bool
	// Scanned and Total count offsets, which include the records that compaction has removed. In a topic without
	// compaction, both exclude the markers, aborted records and records of other times that the search has passed.
	Scanned, Total int64
	// Examined counts the records before the cursor to which the filter was applied, so it adds up over the requests of a
	// search.
	Examined int64
	// Skipped counts the offsets before the cursor whose records were lost before a recovery, or deleted meanwhile.
	Skipped int64
	// Bytes is the stored size of the batches that were read.
	Bytes   int64
	Matches int
	// Unconfirmed lists the partitions whose leaders did not respond. Their newest records may not be scanned.
	Unconfirmed []int32
	// EndedEarly is like Page.EndedEarly.
	EndedEarly []int32
}

// Search scans the records that existed when its first request started. A forward search of a compacted topic also
// scans those that are uploaded while it runs. It is not safe for concurrent use.
//
// The matches come in the order that timeline.go defines, which depends only on the records. Groups of
// MaxMergedPartitions are searched in turn. A search by key also scans every partition, because producers can choose
// any partitioner.
type Search struct {
	req     SearchRequest
	scope   *scope
	release func()
	// origin holds the fields that all cursors of the search share.
	origin cursor
	// group holds the tracks that are being merged, and later those of the following groups.
	group, later []*track
	// due is signaled when matches can be sent.
	due chan struct{}

	mu sync.Mutex
	// changed is signaled when matches were taken, or the scan must stop.
	changed sync.Cond
	// active holds the unfinished tracks of the group by their frontiers, and ranked the matches that are waiting by
	// their ranks. Both are guarded by mu.
	active                     []*track
	ranked                     []*match
	rankedBytes, unrankedBytes int      // guarded by mu
	wanted                     int      // guarded by mu; the limit minus the matches that were taken
	found                      int      // guarded by mu; includes the matches that were not kept
	progress                   Progress // guarded by mu; without what snapshotLocked adds for the current group
}

// Search prepares a search. The caller must call Close.
func (b *Browser) Search(ctx context.Context, req SearchRequest) (*Search, error) {
	if err := checkLimit(req.Limit); err != nil {
		return nil, err
	}
	scope, err := b.open(ctx, req.Source)
	if err != nil {
		return nil, err
	}
	if scope.times, err = req.times(); err != nil {
		return nil, err
	}
	s := &Search{req: req, scope: scope, due: make(chan struct{}, 1), wanted: req.Limit}
	s.changed.L = &s.mu
	if s.release, err = b.admitSearch(ctx); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, routing.DefaultDeadline) // a stream has no deadline
	defer cancel()
	if req.Cursor != "" {
		err = s.resume(ctx)
	} else {
		err = s.start(ctx)
	}
	if err != nil {
		s.Close()
		return nil, err
	}
	s.progress.Unconfirmed, s.progress.EndedEarly = s.origin.unconfirmed, s.origin.early
	for _, t := range s.later {
		s.progress.Total += t.lane.remaining()
	}
	s.nextGroup()
	return s, nil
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

// nextGroup starts the next group of tracks. No scan may be running.
func (s *Search) nextGroup() {
	for _, t := range s.group {
		s.progress.Examined += t.lane.examined
		s.progress.Skipped += t.lane.skipped()
	}
	n := min(len(s.later), MaxMergedPartitions)
	s.group, s.later = s.later[:n], s.later[n:]
	s.active = slices.DeleteFunc(slices.Clone(s.group), func(t *track) bool { return t.lane.remaining() == 0 })
	slices.SortFunc(s.active, func(a, b *track) int { return a.frontier.compare(b.frontier) })
	// The first step of a lane copies little more than its share of the limit, because most further matches are surplus.
	share := s.wanted
	if n > 1 {
		share = s.wanted/max(len(s.active), 1) + horizonOf(n).records + minLookaheadRecords
	}
	for _, t := range s.active {
		t.maxMatches = share
	}
}

// Progress returns the current progress. Its cursor is not valid after Run has failed.
func (s *Search) Progress() Progress {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.snapshotLocked()
}

// Run scans until it reaches the limit or the end. It calls onEvent from the calling goroutine, with the next matches
// or periodically without any. The scan pauses once enough matches wait for onEvent.
func (s *Search) Run(ctx context.Context, onEvent func([]Record, Progress) error) error {
	ticker := time.NewTicker(progressInterval)
	defer ticker.Stop()
	if err := onEvent(nil, s.Progress()); err != nil {
		return err
	}
	for {
		if err := s.runGroup(ctx, ticker.C, onEvent); err != nil || s.wanted == 0 || len(s.later) == 0 {
			return err
		}
		s.nextGroup()
	}
}

// runGroup scans the current group, and passes on its matches. If the scan fails, the due ones still go first.
func (s *Search) runGroup(ctx context.Context, ticks <-chan time.Time, onEvent func([]Record, Progress) error) error {
	scanCtx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	var scanErr error
	go func() {
		defer close(done)
		scanErr = s.scan(scanCtx)
	}()
	defer func() { cancel(); <-done }()
	for ended := false; !ended; {
		select {
		case <-s.due:
		case <-done:
			ended = true
		case <-ticks:
			if err := onEvent(nil, s.Progress()); err != nil {
				return err
			}
		}
		if err := s.deliver(ctx, onEvent); err != nil || s.wanted == 0 {
			return err
		}
	}
	return scanErr
}

// deliver passes on the matches that are due, once there is memory for their response.
func (s *Search) deliver(ctx context.Context, onEvent func([]Record, Progress) error) error {
	for {
		matches := s.takeDue()
		if len(matches) == 0 {
			return nil
		}
		records, bytes := make([]Record, 0, len(matches)), 0
		for _, m := range matches {
			if m.record == nil {
				if err := s.readAgain(ctx, m); err != nil {
					return err
				}
			}
			if m.record != nil {
				records, bytes = append(records, *m.record), bytes+m.cost()
			}
			m.record = nil
		}
		s.mu.Lock()
		s.progress.Matches += len(records)
		s.progress.Skipped += int64(len(matches) - len(records))
		p := s.snapshotLocked()
		s.mu.Unlock()
		s.scope.count(ctx, records)
		if err := inflight.Reserve(ctx, s.scope.browser.capped(2*bytes)); err != nil { // encoding expands the records
			return err
		}
		if err := onEvent(records, p); err != nil {
			return err
		}
	}
}

// takeDue removes the matches of the next event from the list. The size of a dropped record is unknown, so it gets an
// event of its own.
func (s *Search) takeDue() []*match {
	s.mu.Lock()
	defer s.mu.Unlock()
	n, bytes := 0, 0
	for _, m := range s.ranked[:s.dueLocked()] {
		if n > 0 && (m.record == nil || s.ranked[0].record == nil || bytes+m.cost() > MaxPageBytes) {
			break
		}
		n, bytes = n+1, bytes+m.cost()
	}
	taken := slices.Clone(s.ranked[:n])
	s.ranked, s.rankedBytes, s.wanted = slices.Delete(s.ranked, 0, n), s.rankedBytes-bytes, s.wanted-n
	s.changed.Broadcast()
	return taken
}

// readAgain restores the record of a match, unless it was deleted in the meantime.
func (s *Search) readAgain(ctx context.Context, m *match) error {
	offset := m.before.position
	if s.origin.backward {
		offset--
	}
	l := &lane{scope: s.scope, partition: m.rank.partition, from: offset, to: offset + 1}
	st := step{matcher: newMatcher(Filter{}), maxRecords: 1, readBytes: minReadBytes, reserves: true, onRead: s.onRead}
	records, err := l.next(ctx, st)
	if len(records) > 0 {
		m.record = &records[0]
	}
	return err
}
