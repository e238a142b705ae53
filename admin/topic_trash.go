package admin

import (
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"time"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/clustertime"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/internal/units"
)

const (
	// maxListedTrash limits a listing of the trash, so that the response stays small.
	maxListedTrash = 10_000
	// minIDDigits is the shortest prefix of a UUID that selects a topic, and shortIDBytes the part of it that messages
	// show.
	minIDDigits  = 4
	shortIDBytes = 4
	// maxNamedInError limits the topics or groups that an error lists.
	maxNamedInError = 10
)

// undeleteWindow returns how long a topic that this node deletes now can be restored.
func (a *Topics) undeleteWindow(view *fsm.View) time.Duration {
	if view.CheckUndeleteLevel() != nil {
		return 0
	}
	return a.cfg.UndeleteWindow
}

// UndeleteWindow returns how long a deletion through this node can be undone, or 0 if it is permanent.
func (a *Topics) UndeleteWindow() time.Duration { return a.undeleteWindow(a.meta.View()) }

// ListDeletedTopics returns the topics in the trash.
func (a *Topics) ListDeletedTopics(
	ctx context.Context, r *streamhousev1.ListDeletedTopicsRequest,
) (*streamhousev1.ListDeletedTopicsResponse, error) {
	if err := a.auth.Authorize(ctx, access.Describe, access.Cluster); err != nil {
		return nil, err
	}
	view, current := a.locator.CurrentView(ctx)
	topics := trashedTopics(view, r.GetName())
	return &streamhousev1.ListDeletedTopicsResponse{
		Topics: a.describeTrashed(ctx, topics[:min(len(topics), maxListedTrash)]), Total: int32(len(topics)),
		UndeleteWindowMs: a.undeleteWindow(view).Milliseconds(), Outdated: !current,
	}, nil
}

// trashedTopics returns the trashed topics that had a name, or all of them if it is empty. The latest deletion comes
// first.
func trashedTopics(view *fsm.View, name string) []*fsm.Topic {
	topics := slices.DeleteFunc(slices.Collect(view.Trash()), func(t *fsm.Topic) bool { return name != "" && t.Name != name })
	slices.SortFunc(topics, func(x, y *fsm.Topic) int {
		return cmp.Or(cmp.Compare(y.Deletion.DeletedMs, x.Deletion.DeletedMs), cmp.Compare(y.Incarnation(), x.Incarnation()))
	})
	return topics
}

// describeTrashed adds the sizes to trashed topics. It queries the leaders, because the uploads continue after a
// deletion.
func (a *Topics) describeTrashed(ctx context.Context, topics []*fsm.Topic) []*streamhousev1.DeletedTopic {
	view, queries := a.meta.View(), make(locate.UsageQueries)
	for _, t := range topics {
		for p := range view.PartitionsOf(t) {
			queries.Add(p, true)
		}
	}
	usage := a.locator.QueryUsage(ctx, queries)
	pending, responses := usage.ByPartition(), usage.Responses()
	view = a.meta.View() // It has the segments of every record that was no longer pending.
	out := make([]*streamhousev1.DeletedTopic, len(topics))
	for i, t := range topics {
		d := &streamhousev1.DeletedTopic{
			Name: t.Name, Uuid: t.UUID[:], Partitions: int32(t.NumPartitions()), Config: t.Config,
			DeletedMs: t.Deletion.DeletedMs, DeletedBy: t.Deletion.DeletedBy, ExpiresMs: t.Deletion.ExpiresMs,
		}
		size, reported := int64(0), true
		for p := range view.PartitionsOf(t) {
			d.BucketBytes += p.SegmentBytes()
			size += max(p.SegmentBytes(), pending[p.ID].RetainedBytes)
			reported = reported && responses[p.ID] != nil && responses[p.ID].Reported
		}
		if out[i] = d; reported {
			d.SizeBytes = &size
		}
	}
	return out
}

// DeleteTopicPermanently deletes a live topic without an undelete window, or ends the window of a trashed one. The
// permission to delete the topic is not enough, because the window protects against the holders of that permission.
func (a *Topics) DeleteTopicPermanently(
	ctx context.Context, r *streamhousev1.DeleteTopicPermanentlyRequest,
) (*streamhousev1.DeleteTopicPermanentlyResponse, error) {
	view, err := a.viewForTrashChange(ctx, r.GetName())
	if err != nil {
		return nil, err
	}
	t, live := view.Topic(r.GetName())
	switch candidates := trashedTopics(view, r.GetName()); {
	case r.GetId() == "" && r.GetDeletedOnly():
		err = reason.Invalid("id", "must be set together with deleted_only")
	case r.GetId() != "":
		if live && !r.GetDeletedOnly() {
			candidates = append(candidates, t)
		}
		t, err = a.chooseTopic(view, r.GetName(), r.GetId(), candidates)
	case !live && len(candidates) > 0:
		err = reason.New(reason.TopicNotFound, "topic %q is already deleted; to end its undelete window, choose it with --id: %s",
			r.GetName(), listCandidates(view, candidates)).With("topic", r.GetName())
	case len(candidates) > 0: // Whoever wants the deleted records gone must not lose those of the successor instead.
		err = reason.Invalid("id", "must be set, because topic %s exists and the trash has that name too: %s",
			r.GetName(), listCandidates(view, append(candidates, t)))
	case !live:
		err = locate.TopicNotFound(r.GetName())
	}
	if err != nil {
		return nil, err
	}
	if err := a.auth.CheckAudit(ctx); err != nil {
		return nil, err
	}
	_, err = a.cfg.Commands.Propose(ctx, fsm.NewCommand(t.DeleteCommand(clustertime.Latest().UnixMilli())))
	err = a.auth.AuditDestructive(ctx, err, topicDeletion(view, t), "delete topic %s permanently", t.Name)
	return &streamhousev1.DeleteTopicPermanentlyResponse{Uuid: t.UUID[:]}, err
}

// viewForTrashChange authorizes a restore or a permanent deletion, and returns current metadata.
func (a *Topics) viewForTrashChange(ctx context.Context, name string) (*fsm.View, error) {
	if err := a.auth.Authorize(ctx, access.Alter, access.Cluster); err != nil {
		return nil, err
	}
	if err := fsm.ValidateName(name); err != nil {
		return nil, reason.Invalid("name", "%s", err)
	}
	if err := a.meta.Barrier(ctx); err != nil {
		return nil, err
	}
	return a.meta.View(), nil
}

// chooseTopic returns the only one of the topics of a name whose UUID starts with id, which may be empty.
func (a *Topics) chooseTopic(view *fsm.View, name, id string, candidates []*fsm.Topic) (*fsm.Topic, error) {
	prefix := strings.ToLower(strings.ReplaceAll(strings.TrimSpace(id), "-", ""))
	if id != "" && (len(prefix) < minIDDigits || len(prefix) > 32 || strings.Trim(prefix, "0123456789abcdef") != "") {
		return nil, reason.Invalid("id", "got %.64q; must be a topic's UUID, or at least its first %d hexadecimal digits", id, minIDDigits)
	}
	matches := slices.DeleteFunc(slices.Clone(candidates), func(t *fsm.Topic) bool {
		return !strings.HasPrefix(hex.EncodeToString(t.UUID[:]), prefix)
	})
	var err *reason.Error
	switch window := a.undeleteWindow(view); {
	case len(matches) == 1:
		return matches[0], nil
	case len(matches) > 1:
		return nil, reason.Invalid("id", "%d topics have had the name %s; choose one with --id: %s",
			len(matches), name, listCandidates(view, matches))
	case len(candidates) > 0:
		err = reason.New(reason.TopicNotFound, "the id %s matches none of the choices for topic %q: %s",
			prefix, name, listCandidates(view, candidates))
	case window == 0:
		err = reason.New(reason.TopicNotFound, "the trash has no topic %q; deletions through this node are permanent", name)
	default:
		err = reason.New(reason.TopicNotFound, "the trash has no topic %q; a deleted topic stays there for %s (--undelete-window)",
			name, units.FormatDuration(window))
	}
	return nil, err.With("topic", name)
}

// listCandidates describes topics of one name, so that an operator can choose among them.
func listCandidates(view *fsm.View, topics []*fsm.Topic) string {
	texts := make([]string, len(topics))
	for i, t := range topics[:min(len(topics), maxNamedInError)] {
		state := "not deleted"
		if t.Trashed() {
			state = "deleted " + time.UnixMilli(t.Deletion.DeletedMs).UTC().Format(time.RFC3339)
		}
		texts[i] = fmt.Sprintf("%x (%s, partitions %d, bytes uploaded so far %d)",
			t.UUID[:shortIDBytes], state, t.NumPartitions(), view.SegmentBytes(t))
	}
	return listFirst(texts)
}

// listFirst joins the first maxNamedInError items, and counts the others.
func listFirst(items []string) string {
	if len(items) <= maxNamedInError {
		return strings.Join(items, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(items[:maxNamedInError], ", "), len(items)-maxNamedInError)
}
