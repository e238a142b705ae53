package browse

import (
	"context"
	"strconv"
	"time"

	"github.com/streamhouse/streamhouse/broker/fetch"
	"github.com/streamhouse/streamhouse/broker/inflight"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// PageRequest is a request for one page of records.
type PageRequest struct {
	Source
	Position
	// Cursor continues an earlier page. It takes precedence over Position.
	Cursor string
	// Limit is the highest number of records to return.
	Limit int
	// Wait is how long a forward read waits for a record at the end of the log.
	Wait time.Duration
}

// Page is a page of records. Across pages, the records of a partition appear exactly once and in order.
type Page struct {
	Records []Record
	// Cursor continues after the last record. At the end of the log, it remains valid for polling.
	Cursor string
	// More means that the read has not reached the end of the log, or its start if the read goes backward.
	More bool
	// Skipped counts the offsets that this page has passed over because their records were lost before a recovery, or
	// deleted after the previous page.
	Skipped int64
	// Unconfirmed lists the partitions whose leaders did not respond. Their newest records may be missing.
	Unconfirmed []int32
	// EndedEarly lists the partitions that are not read to their end, because the rest was uploaded long after the time
	// range. Records that arrived that late are missing.
	EndedEarly []int32
}

// Page reads a page of records, merged by time if it spans partitions.
func (b *Browser) Page(ctx context.Context, req PageRequest) (*Page, error) {
	if err := checkLimit(req.Limit); err != nil {
		return nil, err
	}
	if req.Wait < 0 || req.Wait > fetch.MaxWait {
		return nil, reason.Invalid("wait_ms", "got %d; must be between 0 and %d", req.Wait.Milliseconds(), fetch.MaxWait.Milliseconds())
	}
	until := time.Now().Add(req.Wait)
	s, err := b.open(ctx, req.Source)
	if err != nil {
		return nil, err
	}
	if s.times, err = req.times(); err != nil {
		return nil, err
	}
	var at cursor
	var bounds []fetch.Bounds
	if req.Cursor != "" {
		at, bounds, err = s.resume(ctx, req.Cursor, req.Position)
	} else {
		at, bounds, err = s.startPages(ctx, req.Position)
	}
	if err != nil {
		return nil, err
	}
	page := &Page{EndedEarly: at.early}
	for {
		lanes := s.lanes(at.offsets, bounds, at.backward)
		at.shorten(lanes)
		m := &merge{limit: req.Limit, looksAhead: true}
		if s.hasRange() {
			m.maxScanBytes, m.keepsOrder = b.rangePageBytes, true
		}
		if page.Records, err = b.merge(ctx, m, lanes); err != nil {
			return nil, err
		}
		for i, l := range lanes {
			at.offsets[i] = l.position()
			page.More = page.More || l.remaining() > 0 || l.extend() > 0
			page.Skipped += l.skipped()
		}
		if len(page.Records) > 0 || at.backward || time.Until(until) <= 0 || s.hasRange() && (page.More || len(at.early) > 0) {
			break
		}
		err := s.reader.Await(ctx, s.partitions(), at.offsets, min(time.Until(until), confirmInterval))
		if err != nil && reason.Of(err).Reason == reason.ShuttingDown {
			break // the client polls again, and reaches another node
		}
		if err == nil {
			at.offsets, bounds, err = s.refresh(ctx, at.offsets, true)
		}
		if err != nil {
			return nil, err
		}
	}
	page.Cursor, page.Unconfirmed = at.String(), s.unconfirmed(bounds)
	s.count(ctx, page.Records)
	return page, nil
}

// startPages returns the cursor before the first page, and the bounds of the partitions.
func (s *scope) startPages(ctx context.Context, at Position) (c cursor, bounds []fetch.Bounds, err error) {
	if err = s.checkMergeable(); err != nil {
		return c, nil, err
	}
	c = s.newCursor(at)
	if c.offsets, bounds, err = s.locate(ctx, at); err != nil || !s.hasRange() {
		return c, bounds, err
	}
	lanes := s.lanes(c.offsets, bounds, at.Backward)
	c.early, err = s.narrow(ctx, lanes, bounds, at.Exhaustive)
	for i, l := range lanes {
		c.offsets[i], c.ends = l.position(), append(c.ends, l.farEnd())
	}
	return c, bounds, err
}

// count counts records that the client receives.
func (s *scope) count(ctx context.Context, records []Record) {
	bytes := 0
	for i := range records {
		bytes += records[i].SizeBytes
	}
	s.reader.Count(ctx, len(records), bytes)
}

// merge runs m within the browser's memory. If it returns records, the reservation remains for the response.
func (b *Browser) merge(ctx context.Context, m *merge, lanes []*lane) ([]Record, error) {
	if remaining(lanes) == 0 {
		return nil, nil
	}
	if err := inflight.Reserve(ctx, b.capped(mergeMemoryBytes)); err != nil {
		return nil, err
	}
	records, err := m.run(ctx, lanes)
	if len(records) == 0 {
		inflight.ReleaseReservation(ctx)
	}
	return records, err
}

// remaining returns the number of offsets in the lanes.
func remaining(lanes []*lane) (n int64) {
	for _, l := range lanes {
		n += l.remaining()
	}
	return n
}

// Record returns the record at exactly the given offset of src.Partition.
func (b *Browser) Record(ctx context.Context, src Source, offset int64) (Record, error) {
	s, err := b.open(ctx, src)
	if err != nil {
		return Record{}, err
	}
	_, bounds, err := s.locate(ctx, Position{Offset: &offset})
	if err != nil {
		return Record{}, err
	}
	missing := func(why string) error {
		return reason.New(reason.OffsetOutOfRange, "topic %q, partition %d has no record at offset %d: %s", s.Topic, s.Partition, offset, why).
			With("log_start_offset", strconv.FormatInt(bounds[0].Start, 10)).With("high_watermark", strconv.FormatInt(bounds[0].End, 10))
	}
	switch {
	case offset >= bounds[0].End && !bounds[0].Confirmed:
		return Record{}, reason.New(reason.NoLeader, "the leader of topic %q, partition %d does not respond, and this node does not have offset %d", s.Topic, s.Partition, offset)
	case offset >= bounds[0].End && offset < bounds[0].End+bounds[0].AfterEnd:
		return Record{}, missing("it is a transaction marker, is aborted, or waits for an open transaction")
	case offset >= bounds[0].End:
		return Record{}, missing("it has not been written yet")
	}
	l := &lane{scope: s, partition: s.partitions()[0], from: offset, to: offset + 1}
	records, err := b.merge(ctx, &merge{limit: 1}, []*lane{l})
	if err != nil {
		return Record{}, err
	}
	for _, g := range l.gaps {
		return Record{}, g.err
	}
	if len(records) == 0 {
		return Record{}, missing("it was removed, for example by compaction, or it is aborted or a transaction marker")
	}
	s.count(ctx, records[:1])
	return records[0], nil
}
