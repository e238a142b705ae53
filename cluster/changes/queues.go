package changes

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/events"
)

const (
	// queueCheckInterval limits how often all queues are compared. Their saved offsets change far more often.
	queueCheckInterval = 2 * time.Second
	// dropEventInterval is the shortest time between two events about the records of one queue.
	dropEventInterval = time.Minute
)

// queueRecorder records the drops, the unusable due times, the lost topics and the deletions of queues. Its events name no
// topic, because a caller who may describe the queue may be denied its topics.
type queueRecorder struct {
	log *events.Log
	// view is the view of the last comparison, which was at checkedAt.
	view      *fsm.View
	checkedAt time.Time
	// recent has the queues that have had an event within dropEventInterval.
	recent map[string]*unreportedDrops
}

// unreportedDrops sums up what has happened to a queue since its last event.
type unreportedDrops struct {
	fsm.ShareDrops

	reportAt time.Time
}

func newQueueRecorder(log *events.Log, view *fsm.View) *queueRecorder {
	return &queueRecorder{log: log, view: view, recent: make(map[string]*unreportedDrops)}
}

func (r *queueRecorder) update(view *fsm.View, now time.Time) {
	if now.Sub(r.checkedAt) < queueCheckInterval {
		return
	}
	if view != r.view {
		for g := range view.ShareGroups("") {
			switch old, _ := r.view.ShareGroup(g.Name); {
			case old == g:
			case strings.HasSuffix(g.Name, fsm.RedriveSuffix):
				r.compareLetters(view, g)
			default:
				r.compare(view, old, g)
			}
		}
		for old := range r.view.ShareGroups("") {
			if _, exists := view.ShareGroup(old.Name); !exists && !strings.HasSuffix(old.Name, fsm.RedriveSuffix) {
				r.record(old.Name, "deletion", events.Warning, "Queue %s was deleted, %s.", "and no longer delivers any records that were unsettled")
			}
		}
	}
	r.view, r.checkedAt = view, now
	for _, name := range slices.Sorted(maps.Keys(r.recent)) {
		switch d := r.recent[name]; {
		case now.Before(d.reportAt):
		case d.ShareDrops == fsm.ShareDrops{}:
			delete(r.recent, name)
		default:
			r.report(name, d.ShareDrops)
			*d = unreportedDrops{reportAt: now.Add(dropEventInterval)}
		}
	}
}

// compare notes the differences of a queue. old is nil if the queue is new.
func (r *queueRecorder) compare(view *fsm.View, old, g *fsm.ShareGroup) {
	for _, t := range view.ShareTopics(g) {
		for _, id := range t.PartitionIDs {
			if now, _ := view.ShareStart(g.Name, id); now.Drops != (fsm.ShareDrops{}) {
				before, _ := r.view.ShareStart(g.Name, id)
				r.add(g.Name, before.Drops, now.Drops.Max(before.Drops))
			}
		}
	}
	if old == nil {
		return
	}
	var deleted, removed int64
	for _, t := range r.view.ShareTopics(old) {
		// A worker may already have added a new topic of that name.
		successor, ok := view.Topic(t.Name)
		if !g.HasTopic(t.UUID) && (slices.Contains(g.DeletedTopics, t.Name) || ok && g.HasTopic(successor.UUID)) {
			deleted++
		} else if !g.HasTopic(t.UUID) {
			removed++
		}
	}
	if removed > 0 {
		r.record(g.Name, "removal", events.Warning, "Queue %s had %s removed, and no longer delivers any records that were unsettled there.", count(removed, "topic"))
	}
	if deleted > 0 {
		r.record(g.Name, "topics", events.Warning, "Queue %s lost %s to a deletion, together with any records that were unsettled there.", count(deleted, "topic"))
	}
}

// compareLetters notes the dead letters that were deleted before their redrive, as drops of their queue.
func (r *queueRecorder) compareLetters(view *fsm.View, helper *fsm.ShareGroup) {
	queue := strings.TrimSuffix(helper.Name, fsm.RedriveSuffix)
	if _, exists := view.ShareGroup(queue); !exists {
		return
	}
	for _, t := range view.ShareTopics(helper) {
		for _, id := range t.PartitionIDs {
			now, _ := view.ShareStart(helper.Name, id)
			before, _ := r.view.ShareStart(helper.Name, id)
			r.add(queue, before.Drops.OfLetters(), now.Drops.Max(before.Drops).OfLetters())
		}
	}
}

func (r *queueRecorder) add(name string, before, after fsm.ShareDrops) {
	if before == after {
		return
	}
	d := r.recent[name]
	if d == nil {
		d = &unreportedDrops{}
		r.recent[name] = d
	}
	d.Failed += after.Failed - before.Failed
	d.Deleted += after.Deleted - before.Deleted
	d.Compacted += after.Compacted - before.Compacted
	d.Skipped += after.Skipped - before.Skipped
	d.UnusableDueTimes += after.UnusableDueTimes - before.UnusableDueTimes
}

func (r *queueRecorder) report(name string, d fsm.ShareDrops) {
	var causes []string
	add := func(n int64, cause string) {
		if n > 0 {
			causes = append(causes, fmt.Sprintf("%d %s", n, cause))
		}
	}
	add(d.Failed, "failed without a dead-letter topic")
	add(d.Deleted, "deleted from the topic")
	add(d.Compacted, "removed by compaction")
	add(d.Skipped, "skipped by a reset")
	severity := events.Warning
	if d.Deleted > 0 {
		severity = events.Error
	}
	if len(causes) > 0 {
		r.record(name, "drops", severity, "Queue %s dropped %s.", count(d.Total(), "record")+": "+strings.Join(causes, ", "))
	}
	if d.UnusableDueTimes > 0 {
		r.record(name, "due times", events.Warning, "Queue %s read %s whose due time is malformed, or later than the topic's "+
			fsm.ConfigQueueRetentionMs+" allows. The queue's description names the accepted forms.", count(d.UnusableDueTimes, "record"))
	}
}

// record keys an event by its subject, because the nodes compare different views and may thus arrive at different counts.
func (r *queueRecorder) record(name, subject string, severity events.Severity, format, detail string) {
	r.log.Record(events.Event{
		Kind: events.KindQueue, Severity: severity, Group: name, Key: "queue " + subject + " " + name, Message: fmt.Sprintf(format, name, detail),
	})
}

func count(n int64, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprintf("%d %s", n, noun)
}
