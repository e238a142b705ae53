package copier

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/clustertime"
	"github.com/streamhouse/streamhouse/mirror/source"
	"github.com/streamhouse/streamhouse/mirror/verify"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/page"
	"github.com/streamhouse/streamhouse/storage/segment"
)

const (
	// maxCheckedPartitions limits one job, so that the first partitions are copied while the others are checked.
	maxCheckedPartitions = 256
	// checkBytes is the size of one read of a check, on either side.
	checkBytes = 128 << 10
	// maxTailOffsets limits how many of the offsets after the newest record are compared.
	maxTailOffsets = 1024
	// The search for a record that both sides have goes back in windows of growing size.
	windowGrowth     = 32
	maxWindowOffsets = 32_768
)

// startLocate finds the leaders of partitions at the source.
func (s *stream) startLocate(ctx context.Context, partitions []*partition) {
	var names []string
	for _, p := range claim(partitions) {
		names = append(names, p.topic.Name)
	}
	s.locateAt = time.Now().Add(maxPollInterval) // The request may go to a broker that hangs, so others do not wait for it.
	s.start(func() func() {
		var meta *source.Metadata
		src, err := s.source()
		if err == nil {
			meta, err = src.Metadata(ctx, names...)
		}
		return func() {
			s.locateAt = time.Time{}
			for _, p := range partitions {
				target, err := source.FetchTarget{}, err
				if err == nil {
					target, err = meta.FetchTarget(p.topic, p.number)
				}
				if errors.Is(err, source.ErrOtherCluster) || errors.Is(err, source.ErrOtherTopic) {
					err = faultf(fsm.FaultOrphaned, "%v", err)
				}
				if s.finish(p, err) {
					p.step, p.target = checking, target
				}
			}
		}
	})
}

// checked is the result of one partition's check.
type checked struct {
	manifest *fsm.Partition
	// end is the end of the copy, and next the first offset to fetch. The offsets between them are skipped.
	end, next int64
	err       error
}

// startCheck determines where some partitions of one broker continue, and whether they may.
func (s *stream) startCheck(ctx context.Context, l *lane) {
	// Partitions that keep failing must not occupy every job.
	slices.SortStableFunc(l.unchecked, func(a, b *partition) int { return a.retryAt.Compare(b.retryAt) })
	partitions := l.unchecked[:min(len(l.unchecked), maxCheckedPartitions)]
	copies := claim(partitions)
	l.isChecking = true
	s.start(func() func() {
		results := make([]checked, len(copies))
		err := s.check(ctx, copies, results)
		return func() {
			l.isChecking = false
			for i, p := range partitions {
				r := results[i]
				if e, silent := errors.AsType[*source.SilenceError](r.err); silent {
					r.err = s.explainSilence(p, e, p.silence.extend(e.Offset, time.Now()))
				}
				if s.finish(p, cmp.Or(r.err, err)) {
					p.step, p.committed, p.target.Offset = fetching, r.end, r.end
					p.dataEnd, p.transactional = r.manifest.DataEnd(), r.manifest.HasTransactions()
					p.behind, p.seenAt, p.sourceStart, p.sourceEnd = true, time.Now(), r.manifest.LogStart, 0
					p.silence.keepOnlyAt(r.next)
					s.open.add(p, chunk{base: r.end, end: r.next})
				}
			}
		}
	})
}

// check fills in the result of each partition, or returns an error that applies to all.
func (s *stream) check(ctx context.Context, partitions []partition, results []checked) error {
	src, err := s.source()
	if err != nil {
		return err
	}
	var targets []source.FetchTarget
	for i := range partitions {
		targets = append(targets, partitions[i].target)
	}
	// This request also keeps a broker that is down from getting fetches, which would reserve memory. It precedes the barrier,
	// because a log start offset that is newer than the manifest could show a gap that another leader has copied.
	starts, err := src.LogStarts(ctx, targets...)
	if err != nil {
		return err
	}
	if err := s.barrier(ctx); err != nil {
		return err
	}
	view := s.cfg.Metadata.View()
	var trims []*metav1.Command
	var comparing sync.WaitGroup
	defer comparing.Wait()
	for i := range partitions {
		p, r, start := &partitions[i], &results[i], starts[targets[i].TopicPartition]
		switch *r = position(view, p.id, start); {
		case r.err != nil:
		case r.end > r.manifest.NextBase():
			trims = append(trims, trimCommand(p.id, r.end))
		case r.next > r.end:
			s.log.InfoContext(ctx, "skipping offsets that the source has deleted", "topic", p.topic.Name, "partition", p.number, "offset", r.end, "next_offset", r.next)
		case start.Offset < r.end:
			comparing.Go(func() { r.err = s.compareWithinLimits(ctx, src, p, r.manifest, start.Offset) })
		}
	}
	if err := s.propose(ctx, "set the log start offsets", trims...); err != nil || len(trims) == 0 {
		return err
	}
	return s.barrier(ctx) // The first footers must have these log start offsets.
}

func (s *stream) barrier(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, jobTimeout)
	defer cancel()
	if err := s.cfg.Metadata.Barrier(ctx); err != nil {
		return fmt.Errorf("read the manifest: %w", err)
	}
	return nil
}

// position returns where a partition continues, given the source's log start offset.
func position(view *fsm.View, id uint64, start source.Offset) checked {
	t, mirrored := view.MirroredTopic(id)
	if !mirrored || start.Err != nil {
		return checked{err: cmp.Or(start.Err, errors.New("the topic is no longer mirrored"))}
	}
	p, _ := view.Partition(id)
	r := checked{manifest: p, end: p.NextBase(), next: max(p.NextBase(), start.Offset)}
	switch {
	case p.UploadedEnd == 0 && InFirstCopy(t): // The first copy starts where the source does.
		r.end = r.next
	case r.next > max(r.end, t.Mirror.GetSkipTo()[p.Number]) && !expectsGaps(view, t):
		r.err = faultf(fsm.FaultGap, "the source has deleted the offsets %d to %d before they were copied; its log starts at offset %d", r.end, r.next-1, r.next)
	}
	return r
}

// expectsGaps reports whether a healthy source deletes a topic's records before they are copied. The first copy starts
// with the records that expire next, and would follow their deletion anyway. Kafka Streams deletes the records of a
// repartition topic as soon as it has processed them. An erasure trims an automatic dead-letter topic up to its newest
// letters, after it has appended the waiting ones again.
func expectsGaps(view *fsm.View, t *fsm.Topic) bool {
	config := t.EffectiveConfig()
	return view.FollowsSourceRetention(t) && InFirstCopy(t) || fsm.IsLetterTopic(t.Name) ||
		strings.HasSuffix(t.Name, "-repartition") && config.RetentionMs == fsm.Unlimited && config.RetentionBytes == fsm.Unlimited
}

func (s *stream) compareWithinLimits(ctx context.Context, src *source.Client, own *partition, p *fsm.Partition, sourceStart int64) error {
	slots := s.link.slots(own.target.Leader).checks
	if err := slots.Acquire(ctx, 1); err != nil {
		return err
	}
	defer slots.Release(1)
	reserved, err := s.memory.reserve(ctx, 2*s.link.responseBytes(checkBytes))
	if err != nil {
		return err
	}
	defer s.memory.release(reserved)
	return s.compareNewest(ctx, src, own, p, sourceStart)
}

// compareNewest returns a *fault unless the source's log continues the copy. It compares the newest record that both sides
// have, and what follows it. A log changes only by truncation, so all older records are then equal too. If the source is
// silent about those offsets, the comparison fails, unless an operator has confirmed that they are empty.
func (s *stream) compareNewest(ctx context.Context, src *source.Client, own *partition, p *fsm.Partition, sourceStart int64) error {
	ctx, cancel := context.WithTimeout(ctx, jobTimeout)
	defer cancel()
	segments := segment.NewReader(object.RangeReader{Getter: s.cfg.Bucket}, checkBytes)
	c := verify.Comparison{
		Source: src, Target: own.target, FetchBytes: checkBytes, Pages: s.cfg.Pages, Queued: own.target.MayExpire,
		Silent: func(e *source.SilenceError) verify.Reaction {
			if own.confirms(e.End) {
				return verify.Believe
			}
			return verify.Fail
		},
		Compacted: true, // Only compaction leaves offsets empty, and our copy of the topic's config may be outdated.
		ReadCopy: func(ctx context.Context, offset int64) (verify.Stored, error) {
			seg, err := s.cfg.Pages.Find(ctx, p, offset)
			if err != nil {
				return verify.Stored{}, err
			}
			data, err := segments.Read(ctx, seg.Ref(p.ID), offset, checkBytes)
			return verify.Stored{Batches: data, Next: seg.EndOffset, Manifest: p}, err
		},
	}
	floor, end := max(readableFrom(p), sourceStart), p.NextBase()
	if floor >= end {
		err := c.CheckEnd(ctx, end)
		if errors.Is(err, verify.ErrSourceEndsEarlier) {
			return faultf(fsm.FaultDiverged, "%v", err)
		}
		return err
	}
	start, removed := max(p.DataEnd()-1, end-maxTailOffsets), false
	for width := int64(1); end > floor; width *= windowGrowth {
		res, err := c.Compare(ctx, max(start, floor), end)
		if res.Difference != "" {
			return faultf(fsm.FaultDiverged, "%s", res.Difference)
		}
		if err != nil {
			return err
		}
		if removed = removed || res.Removed > 0; res.Equal > 0 || width > maxWindowOffsets {
			break
		}
		end = min(start, p.DataEnd())
		start = end - width
	}
	if !removed {
		return nil
	}
	recent, err := recentFrom(ctx, s.cfg.Pages, own.topic, p)
	if start = max(start, floor, recent); err != nil || start >= p.DataEnd() {
		return err
	}
	// A source that has lost these records looks the same once it has compacted those that took their offsets.
	difference, err := c.FindLost(ctx, start, p.NextBase())
	if difference != "" {
		return faultf(fsm.FaultDiverged, "%s; the source has lost records, or has removed a tombstone that was not copied", difference)
	}
	if errors.Is(err, verify.ErrInconclusive) {
		s.log.WarnContext(ctx, "continuing without proof that compaction has removed the newest copied records at the source",
			"topic", own.topic.Name, "partition", own.number, "offset", p.NextBase(), "error", err)
		return nil
	}
	return err
}

// recentFrom returns the offset from which the records were copied so recently that the source should still have any tombstone
// for them. It keeps a tombstone for delete.retention.ms after it has removed the record.
func recentFrom(ctx context.Context, pages *page.Cache, t *fsm.Topic, p *fsm.Partition) (int64, error) {
	config, _ := t.CompactionConfig()
	// A record is fetched before its upload, which may be delayed, so only half of that time is certain.
	from, sinceMs := p.NextBase(), clustertime.Now().UnixMilli()-config.DeleteRetentionMs/2
	for i := len(p.Segments) - 1; i >= 0 && config.DeleteRetentionMs >= MinStaleLag.Milliseconds(); i-- {
		s := &p.Segments[i]
		firstMs, lastMs := s.UploadTimes()
		if firstMs > sinceMs {
			from = s.BaseOffset
			continue
		}
		if s.Sealed() && lastMs > sinceMs {
			return endOfOlder(ctx, pages, p, s, sinceMs)
		}
		break
	}
	return from, nil
}

// endOfOlder returns the end of the last segment of a page reference that has a record from an upload up to sinceMs.
func endOfOlder(ctx context.Context, pages *page.Cache, p *fsm.Partition, ref *fsm.Segment, sinceMs int64) (end int64, _ error) {
	for s, err := range pages.Scan(ctx, p, ref.BaseOffset, nil) {
		if err != nil {
			return 0, err
		}
		if firstMs, _ := s.UploadTimes(); firstMs <= sinceMs {
			end = s.EndOffset
		}
		if s.EndOffset >= ref.EndOffset {
			break
		}
	}
	return end, nil
}

// readableFrom returns the offset from which the bucket has all of a partition's segments.
func readableFrom(p *fsm.Partition) int64 {
	from := p.NextBase()
	for i := len(p.Segments) - 1; i >= 0 && !fsm.IsLost(p.Segments[i].Object); i-- {
		from = p.Segments[i].BaseOffset
	}
	return max(from, p.LogStart)
}
