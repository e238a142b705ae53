package mirror

import (
	"cmp"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/clustertime"
	"github.com/streamhouse/streamhouse/mirror/source"
)

// The states that a mirror and a topic have in common.
const (
	stateMirroring = "mirroring"
	statePaused    = "paused"
	statePromoting = "promoting"
	statePromoted  = "promoted"
)

// observations is what a supervisor knows beyond the metadata. The zero value knows nothing.
type observations struct {
	// trackers and strays are keyed by the UUID of a topic.
	trackers map[[16]byte]*tracker
	strays   map[[16]byte]int64
	// straysErr is the error of the last count of stray records.
	straysErr error
	// deleteRetentionMs holds the source's value for each compacted topic, by its name.
	deleteRetentionMs map[string]int64
	// obstacles says what each promotion is waiting for, by its deadline.
	obstacles map[int64]error
	reports   map[part]report
	// sourceErr is the error of the last poll, and seenMs the time of the last one without an error.
	sourceErr error
	seenMs    int64
	// startedMs is when the observations began.
	startedMs int64
}

// progressOf returns the progress of an unpromoted topic.
func (o *observations) progressOf(view *fsm.View, t *fsm.Topic) progress {
	return o.trackerOf(t).progress(t, copiedEnds(view, t), clustertime.Now().UnixMilli())
}

func (o *observations) trackerOf(t *fsm.Topic) *tracker {
	if t.Mirrored() && !hasComparableOffsets(t) {
		return nil
	}
	return o.trackers[t.UUID]
}

// straysOf returns the count for the alert, which ends with the watch. The status keeps the count.
func (o *observations) straysOf(t *fsm.Topic) int64 {
	if !isWatchedForStrays(t) {
		return 0
	}
	return o.knownStrays(t)
}

func (o *observations) knownStrays(t *fsm.Topic) int64 {
	return max(o.strays[t.UUID], t.Mirror.GetStrayRecords())
}

func (o *observations) summarize(view *fsm.View, m *fsm.Mirror) *streamhousev1.Mirror {
	out := &streamhousev1.Mirror{
		Name: m.Name, Id: m.ID, Spec: publicSpec(m.Spec), SourceClusterId: m.SourceClusterID, CreatedMs: m.CreatedMs,
		State: stateMirroring, SourceSeenMs: o.seenMs, Error: errorText(o.sourceErr),
	}
	var total progress
	var unmeasured int32 // One orphaned topic must not hide the progress of all others.
	for t := range view.MirrorTopics(m.Name) {
		out.Topics++
		switch {
		case !t.Mirrored():
			out.PromotedTopics++
			continue
		case t.Promoting():
			out.State = statePromoting
		case t.Mirror.GetFault() != fsm.FaultNone:
			out.StoppedTopics++
		}
		if hasComparableOffsets(t) {
			total.add(o.progressOf(view, t))
		} else {
			unmeasured++
		}
	}
	if unmeasured > 0 && unmeasured == out.GetTopics()-out.GetPromotedTopics() {
		total = progress{recordsUnknown: true, secondsUnknown: true}
	}
	out.Progress = total.proto()
	switch {
	case m.Finished:
		out.State, out.Error = statePromoted, ""
	case m.Recovered:
		out.State, out.Error = statePaused, "a recovery of the cluster has paused the mirror; promote it again if it had been promoted, and otherwise resume it"
	case m.Paused:
		out.State = statePaused
	}
	return out
}

func (o *observations) describeTopics(sel selection, withPartitions bool) []*streamhousev1.MirrorTopic {
	topics := make([]*streamhousev1.MirrorTopic, len(sel.topics))
	for i, t := range sel.topics {
		topics[i] = o.describeTopic(sel.view, t, withPartitions)
	}
	return topics
}

func (o *observations) describeTopic(view *fsm.View, t *fsm.Topic, withPartitions bool) *streamhousev1.MirrorTopic {
	tr, p := o.trackerOf(t), o.progressOf(view, t)
	out := &streamhousev1.MirrorTopic{
		Name: t.Name, State: view.MirrorState(t), Message: t.Mirror.GetMessage(), Progress: p.proto(),
		PartitionCount: int32(t.NumPartitions()), StrayRecords: o.knownStrays(t),
	}
	if hasAcceptedMessage(t) { // It has a notice instead, because the message of a promoted topic fails a check.
		out.Message = ""
	}
	switch {
	case t.Mirror.GetForced(): // Its last known lag is what was lost.
		out.Progress = &streamhousev1.MirrorProgress{LagRecords: out.Progress.LagRecords}
	case !t.Mirrored():
		out.Progress = new(progress).proto()
	case t.Promoting():
		out.Message = errorText(o.obstacles[t.Mirror.GetDeadlineMs()])
	case tr != nil && o.sourceErr == nil:
		out.Message = cmp.Or(out.GetMessage(), errorText(tr.err))
	}
	if !withPartitions {
		return out
	}
	for i, end := range copiedEnds(view, t) {
		partition := &streamhousev1.MirrorPartition{Partition: int32(i), EndOffset: end}
		if theirs := tr.sourceEnd(i); theirs != unknownOffset {
			partition.SourceEndOffset = new(max(theirs, end)) // The copier may have seen a newer end than the last poll.
		}
		out.Partitions = append(out.Partitions, partition)
	}
	return out
}

// describe returns the status of a mirror, except for its consumer groups.
func (o *observations) describe(sel selection, req *nodev1.GetMirrorStatusRequest) *streamhousev1.GetMirrorResponse {
	res := &streamhousev1.GetMirrorResponse{Mirror: o.summarize(sel.view, sel.mirror)}
	if req.GetSummary() {
		return res
	}
	res.Topics = o.describeTopics(sel, req.GetRequest().GetIncludePartitions())
	res.Acls, res.Schemas = int32(max(len(sel.mirror.ACLs), o.reports[partACLs].count)), int32(o.reports[partSchemas].count)
	res.Notices = o.notices(selectAll(sel.view, sel.mirror), req.GetRequest().GetCheck())
	return res
}

// notices returns those of the last rounds. With compared, it omits the parts that the caller has compared itself.
func (o *observations) notices(all selection, compared bool) (n source.Notices) {
	m := all.mirror
	for _, p := range parts {
		if compared && !m.Finished && p != partSchemas {
			continue
		}
		if n = append(n, o.reports[p].notices...); o.isFailing(m, p) {
			n.Missingf(noticeFailure, "", "failed to copy the %s: %v", p.noun, o.reports[p].err)
		}
	}
	if m.Finished { // The rounds have ended, and the promotion has stored or reported what they lacked.
		n = asRemarks(n)
	}
	o.noteUnknownStrays(all, &n)
	for _, t := range all.where(hasAcceptedMessage).topics {
		n.Addf(noticeTopic, "", "%s", t.Mirror.GetMessage())
	}
	return withoutRepeats(n)
}

// asRemarks returns copies of notices that are not marked as incomplete.
func asRemarks(n source.Notices) (out source.Notices) {
	for _, notice := range n {
		out.Addf(notice.GetKind(), notice.GetName(), "%s", notice.GetMessage())
	}
	return out
}

// isFailing reports whether a part has an error of its own. An unreachable source is reported once, and not for each part.
func (o *observations) isFailing(m *fsm.Mirror, p part) bool {
	return isActive(m) && o.reports[p].err != nil && (o.sourceErr == nil || p == partSchemas)
}
