package admin

import (
	"fmt"
	"slices"
	"strings"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/events"
)

// mayLoseData reports whether a request deletes copies, or gives up records or state of the source.
func mayLoseData(r mirrorChange) bool {
	switch r := r.(type) {
	case *streamhousev1.AlterMirrorRequest:
		return r.GetDeleteTopics() || r.GetAcceptRemovals()
	case *streamhousev1.ResumeMirrorRequest:
		return r.GetSkip()
	case *streamhousev1.PromoteMirrorRequest:
		return r.GetForce() || r.GetAcceptIncomplete()
	case *streamhousev1.ResetMirrorRequest, *streamhousev1.DeleteMirrorRequest:
		return true
	default:
		return false
	}
}

// mirrorLoss describes a request for which mayLoseData is true, and reports whether it had such an effect. before is
// the view from before the request. res is its response, or nil after a failure, which may affect any copy.
func mirrorLoss(before *fsm.View, r mirrorChange, res any) (d auth.Destructive, lost bool) {
	m, exists := before.Mirror(r.GetName())
	if !exists {
		return d, false
	}
	var parts []string
	switch r := r.(type) {
	case *streamhousev1.DeleteMirrorRequest:
		lost = true
	case *streamhousev1.AlterMirrorRequest:
		lost = r.GetAcceptRemovals() || m.Spec.GetKeep() && slices.Contains(r.GetFields(), "keep") && !r.GetSpec().GetKeep()
	case interface{ GetTopics() []string }:
		d.Topics = slices.Clone(r.GetTopics()) // The change quotes the patterns, which are often names.
	}
	reports := affectedCopies(res)
	for t := range before.MirrorTopics(m.Name) {
		if report, affected := reports[t.Name]; t.Mirrored() && (affected || res == nil) {
			d.Topics, parts, lost = append(d.Topics, t.Name), append(parts, describeCopy(before, t, report)), true
		}
	}
	parts = append(parts, events.Join(
		events.List("source", m.Spec.GetSource()), events.List("topics", m.Spec.GetTopics()), events.If(m.Spec.GetKeep(), "keep=true")))
	d.Resource, d.Previous = access.Cluster, strings.Join(parts, "; ")
	return d, lost
}

// affectedCopies returns the topics that a response lists. The values are nil for those that were deleted.
func affectedCopies(res any) map[string]*streamhousev1.MirrorTopic {
	topics := make(map[string]*streamhousev1.MirrorTopic)
	switch res := res.(type) {
	case interface{ GetDeletedTopics() []string }:
		for _, name := range res.GetDeletedTopics() {
			topics[name] = nil
		}
	case interface {
		GetTopics() []*streamhousev1.MirrorTopic
	}:
		for _, t := range res.GetTopics() {
			topics[t.GetName()] = t
		}
	}
	return topics
}

// describeCopy returns text such as "orders had the state paused and the end offsets 17 40". report may be nil.
func describeCopy(view *fsm.View, t *fsm.Topic, report *streamhousev1.MirrorTopic) string {
	var ends []int64
	for _, id := range t.PartitionIDs {
		if p, ok := view.Partition(id); ok {
			ends = append(ends, p.NextBase())
		}
	}
	var behind int64
	for _, p := range report.GetPartitions() {
		behind += max(p.GetSourceEndOffset()-p.GetEndOffset(), 0)
	}
	text := fmt.Sprintf("%s had the state %s and %s", t.Name, view.MirrorState(t), events.List("the end offsets", ends))
	if behind > 0 {
		text += fmt.Sprintf(", at least %d behind the source", behind)
	}
	return text
}

// lostCopies reports whether a topic that a mirror had in one view is gone in a later one.
func lostCopies(before, after *fsm.View, mirror string) bool {
	for t := range before.MirrorTopics(mirror) {
		if _, exists := after.TopicByUUID(t.UUID); !exists {
			return true
		}
	}
	return false
}
