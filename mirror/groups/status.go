package groups

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/mirror/source"
	"github.com/streamhouse/streamhouse/shard/group"
)

// The states of a streamhousev1.MirrorGroup.
const (
	StatePending   = "pending"
	StateMirroring = "mirroring"
	StateWaiting   = "waiting"
	StateTakenOver = "taken_over"
)

// Status describes the consumer groups of a mirror.
type Status struct {
	// Groups is sorted by name.
	Groups  []*streamhousev1.MirrorGroup
	Notices source.Notices
	// Waiting is the number of groups in StateWaiting.
	Waiting int
	// Err says why offsets are not being copied. It also has a notice.
	Err error
	// Conflict names the first of the source's groups that belongs to a mirror of another cluster. Its consumers must not
	// move here, because they would be checked against that cluster, and would start without their offsets.
	Conflict error
}

// add adds a notice about a group. If missing is set, the notice fails the mirror's checks.
func (s *Status) add(name, message string, missing bool) {
	if missing {
		s.Notices.Missingf("group", name, "%s", message)
	} else {
		s.Notices.Addf("group", name, "%s", message)
	}
}

func (s *Status) notify(name, message string) { s.add(name, message, false) }

func (s *Status) miss(name, message string) { s.add(name, message, true) }

func (s *Status) fail(err error) {
	s.Err = err
	s.Notices.Missingf("failure", "", "failed to copy offsets: %v", err)
}

// List describes the groups of a mirror without changing them. The mirror need not exist yet.
func List(ctx context.Context, view *fsm.View, router *routing.Router, client *source.Client, m *fsm.Mirror) (s Status, err error) {
	if !view.CopiesGroups(m) {
		return s, nil
	}
	r, err := startRound(ctx, view, router, m)
	if err != nil {
		return s, err
	}
	if err := r.readSource(ctx, view, client, m); err != nil {
		return s, err
	}
	r.describe(&s, view, m)
	return s, nil
}

// describe adds the groups that exist at the source, that the mirror has copied, or that wait for it.
func (r *round) describe(s *Status, view *fsm.View, m *fsm.Mirror) {
	tm := newTopicMap(view, m, r.topics)
	names := slices.AppendSeq(slices.Collect(maps.Keys(r.groups)), maps.Keys(r.local))
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		g, here := r.groups[name], r.here(name)
		owner := here.MirrorFor(view, m)
		if _, exists := view.Mirror(m.Name); !exists && !here.InUse && (owner == nil || owner.Finished && owner.SourceClusterID == m.SourceClusterID) {
			owner = m
		}
		owned, known := owner != nil && owner.Name == m.Name, here.MirrorID != "" && here.MirrorID == m.ID
		if g == nil {
			if !known && (!owned || here.Waiting == "") {
				continue
			}
			g = &sourceGroup{}
		}
		if why := unsupported(name); why != "" {
			s.miss(name, why)
			continue
		}
		if g.groupType == typeShare {
			s.addShareGroup(m, tm, g, here)
			continue
		}
		if _, isQueue := view.ShareGroup(name); isQueue {
			s.miss(name, "it is not copied, because a queue has its name here")
			continue
		}
		out := &streamhousev1.MirrorGroup{Name: name, State: StateMirroring, SourceMembers: int32(g.members)}
		switch {
		case owned && here.Waiting != "":
			out.State, out.Message = StateWaiting, here.Waiting
			s.Waiting++
			s.describeCopy(out, m, tm, g, here)
		case owned:
			s.describeCopy(out, m, tm, g, here)
		case owner != nil:
			if owner.SourceClusterID != m.SourceClusterID {
				s.miss(name, fmt.Sprintf("it is not copied, because mirror %s of another cluster also selects it", owner.Name))
				s.Conflict = cmp.Or(s.Conflict, fmt.Errorf("group %.255q is also selected by mirror %s, which copies another cluster", name, owner.Name))
			}
			continue
		case known:
			out.State = StateTakenOver
			s.describeTakenOver(m, tm, g, here)
		case here.InUse:
			out.State = StateTakenOver
			s.describeInUse(name, m, tm, g)
		default: // The mirror finished before the group had offsets.
			continue
		}
		s.Groups = append(s.Groups, out)
	}
}

// describeCopy adds the notices of a group that the mirror copies, and marks it as pending unless it is waiting.
func (s *Status) describeCopy(out *streamhousev1.MirrorGroup, m *fsm.Mirror, tm topicMap, g *sourceGroup, here *group.Mirrored) {
	if _, exists := tm.view.Mirror(m.Name); exists && tm.pending(g, here) {
		s.miss(here.Name, "some of its offsets have not been copied yet; after a failover, it would read those partitions from their start")
		if out.GetState() == StateMirroring {
			out.State = StatePending
		}
	}
	omitted := tm.omitted(g)
	selected := slices.IndexFunc(omitted, tm.awaited)
	switch {
	case g.err != nil:
		s.miss(here.Name, g.err.Error())
	case selected >= 0:
		s.miss(here.Name, fmt.Sprintf("its offsets in topic %.255q are not copied, because the topic here is not a copy of it", omitted[selected]))
	case len(omitted) == 1:
		s.notify(here.Name, fmt.Sprintf("its offsets in topic %.255q are not copied, because that topic is not mirrored", omitted[0]))
	case len(omitted) > 1:
		s.notify(here.Name, fmt.Sprintf("its offsets in %d topics, such as %.255q, are not copied, because those topics are not mirrored",
			len(omitted), omitted[0]))
	case g.offsets != nil && len(g.offsets) == 0 && len(here.Offsets) > 0 && m.Spec.GetKeep() && !m.Finished:
		s.notify(here.Name, "the source no longer has its offsets, but this standby keeps them")
	}
}

// describeInUse adds the notice of a group that has never been a copy. It may be running here, and the source's group may
// be its copy, so the notice must not advise deleting it.
func (s *Status) describeInUse(name string, m *fsm.Mirror, tm topicMap, g *sourceGroup) {
	const notice = "it was already in use here, so its offsets are not copied"
	if m.Finished || g.err == nil && !tm.readsMirrored(g) {
		s.notify(name, notice)
	} else {
		s.miss(name, notice+"; if that is intended, exclude it from the mirror")
	}
}

// describeTakenOver adds the notice of a group that still runs at the source. Its takeover may have been an accident,
// and a promotion would then lose its real offsets.
func (s *Status) describeTakenOver(m *fsm.Mirror, tm topicMap, g *sourceGroup, here *group.Mirrored) {
	const notice = "it has committed at the source since its takeover; those offsets are not copied"
	switch committed := here.TakenOver && here.SourceSum != group.SourceUnchecked && g.sum(tm) > here.SourceSum; {
	case committed && !m.Finished && tm.readsMirrored(g):
		s.miss(here.Name, notice+"; delete the group here to copy them again, or exclude it from the mirror to keep its offsets here")
	case committed:
		s.notify(here.Name, notice+", so records may be processed twice")
	case g.members > 0:
		s.notify(here.Name, "it has members at the source although it was taken over; stop them, or records are processed twice")
	}
}
