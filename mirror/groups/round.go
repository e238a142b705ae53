package groups

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"golang.org/x/sync/errgroup"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/mirror/source"
	"github.com/streamhouse/streamhouse/shard/group"
	"github.com/streamhouse/streamhouse/shard/slots"
)

const (
	// stepTimeout limits how long a round reads from either side, or stores its offsets.
	stepTimeout = time.Minute
	// attemptTimeout limits one request to a coordinator.
	attemptTimeout = 5 * time.Second
	// concurrentRequests limits the requests to coordinators that are in flight. Their log entries share an fsync.
	concurrentRequests = 64
)

// round is what one pass has read about the groups of a mirror. The package comment lists the steps.
type round struct {
	started time.Time
	local   map[string]group.Mirrored
	groups  map[string]*sourceGroup
	topics  map[string]source.Topic
	targets []target
	// spec is the mirror's spec at the start of the round.
	spec *metav1.MirrorSpec
	// fresh means that groups and topics were read by this round, and not by an earlier one.
	fresh bool
	// idle means that the round has no group to copy. It then has no targets, and stores nothing.
	idle bool
	// acceptsIncomplete means that an operator has told the round not to wait for topics that are not being copied.
	acceptsIncomplete bool
	// behind says why the round was not complete at the last check.
	behind error
	// passes counts how often the targets were replaced. skipped maps the topics that have caused that to their applications.
	passes  int
	skipped map[string]string
}

// startRound reads the selected groups from the coordinators here.
func startRound(ctx context.Context, view *fsm.View, router *routing.Router, m *fsm.Mirror) (*round, error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	r := &round{started: time.Now(), spec: m.Spec, local: make(map[string]group.Mirrored), skipped: make(map[string]string)}
	shards, patterns := slots.Shards(view), m.Spec.GetGroups()
	if view.SelectsGroupsByTopic(m) {
		patterns = []string{"(?s).*"}
	}
	byShard := make([][]group.Mirrored, len(shards))
	var requests errgroup.Group
	requests.SetLimit(concurrentRequests)
	for i, number := range shards {
		requests.Go(func() error {
			call := routing.Call{Shard: number, Idempotent: true, Read: true, AttemptTimeout: attemptTimeout}
			return router.OnLeader(ctx, call, func(ctx context.Context, t routing.Target) (err error) {
				byShard[i], err = t.MirroredGroups(ctx, patterns)
				return err
			})
		})
	}
	if err := requests.Wait(); err != nil {
		return nil, fmt.Errorf("list the consumer groups of this cluster: %w", err)
	}
	for _, g := range slices.Concat(byShard...) {
		if view.MaySelectGroup(m, g.Name) { // The coordinators do not apply the exclusions.
			r.local[g.Name] = g
		}
	}
	return r, nil
}

// here returns a group of this cluster, which need not exist.
func (r *round) here(name string) *group.Mirrored {
	g := r.local[name]
	g.Name = name
	return &g
}

// readSource reads the groups with their offsets, and then the topics, which also checks the source's cluster id.
func (r *round) readSource(ctx context.Context, view *fsm.View, client *source.Client, m *fsm.Mirror) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	groups, err := listGroups(ctx, client, func(name string, share bool) bool { return maySelect(view, m, name, share) })
	if err != nil {
		return err
	}
	for name, g := range r.local {
		// The list can omit a group whose coordinator is changing, so only that coordinator proves that the group is gone.
		if g.IsCopy() && g.MirrorID == m.ID && groups[name] == nil {
			groups[name] = &sourceGroup{}
		}
	}
	fetchAllOffsets(ctx, client, groups)
	if view.SelectsGroupsByTopic(m) {
		r.selectByTopic(view, m, groups)
	}
	fetchShareConfigs(ctx, client, groups)
	meta, err := client.Metadata(ctx)
	if err == nil {
		r.groups, r.topics, r.fresh = groups, meta.Topics, true
	}
	return err
}

// fetchAllOffsets sets the committed offsets or the start offsets of each group that can be copied, or its error.
func fetchAllOffsets(ctx context.Context, client *source.Client, groups map[string]*sourceGroup) {
	consumer, share, helpers := make(map[string]*sourceGroup), make(map[string]*sourceGroup), make(map[string]*sourceGroup)
	for name, g := range groups {
		switch {
		case unsupported(name) != "":
		case g.groupType == typeShare && strings.HasSuffix(name, fsm.RedriveSuffix):
			helpers[name] = g
		case g.groupType == typeShare:
			share[name] = g
		default:
			consumer[name] = g
		}
	}
	fetchOffsets(ctx, client, consumer, false)
	// A redrive revives a job before it accepts its letter. If the copy of a queue were older than that of its helper,
	// both could be settled here, and a failover would lose the job.
	fetchStartOffsets(ctx, client, helpers)
	fetchStartOffsets(ctx, client, share)
}

// unsupported says why a group cannot be copied, or returns "".
func unsupported(name string) string {
	if err := group.ValidateKafkaName(name); err != nil {
		return "it is not copied, because its name is invalid: " + err.Error()
	}
	return ""
}

// copiesAny reports whether the round has a group whose offsets it may store.
func (r *round) copiesAny(view *fsm.View, m *fsm.Mirror) bool {
	for name, g := range r.groups {
		if copies(view, m, g, r.here(name)) {
			return true
		}
	}
	return false
}

// change is what a round writes for a group: the next state of a consumer group, the start offsets of a queue, or nothing.
type change struct {
	next   *group.Copy
	starts []*metav1.ShareOffset
}

// store stores the offsets that have changed. Its other arguments and its results are those of write.
func (r *round) store(ctx context.Context, cfg Config, m *fsm.Mirror, tm topicMap, other *round) (superseded, err error) {
	if r.idle {
		return nil, nil
	}
	return r.write(ctx, cfg, m, tm, other, func(name string, g *sourceGroup) change {
		if g.groupType == typeShare {
			return change{starts: tm.translateStarts(name, g)}
		}
		here := r.here(name)
		next := &group.Copy{MirrorState: group.MirrorState{MirrorID: m.ID, Version: here.Version + 1}, Offsets: tm.translate(g, here.Offsets)}
		if tm.keepsPlaceholders(g) {
			next.SourceSum = group.SourcePending
		}
		if slices.Equal(next.Offsets, here.Offsets) && (here.MirrorID == m.ID && next.Pending() == here.Pending() || len(next.Offsets) == 0) {
			return change{}
		}
		return change{next: next}
	})
}

// write applies the change that plan returns for each group, and notes the result in this round and in another one, which
// may be nil. A group that fails does not affect the others. superseded is the rejection of a group that has changed here
// since the round started.
func (r *round) write(ctx context.Context, cfg Config, m *fsm.Mirror, tm topicMap, other *round,
	plan func(name string, g *sourceGroup) change,
) (superseded, err error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	names := slices.Sorted(maps.Keys(r.groups))
	errs, written := make([]error, len(names)), make([]*group.Copy, len(names))
	var requests errgroup.Group
	requests.SetLimit(concurrentRequests)
	for i, name := range names {
		g, here := r.groups[name], r.here(name)
		if !copies(tm.view, m, g, here) {
			continue
		}
		if g.offsets == nil {
			// A wide pattern also selects groups that the mirror was never allowed to read. They only get a notice.
			if _, isQueue := tm.view.ShareGroup(name); isQueue || here.IsCopy() || !errors.Is(g.err, kerr.GroupAuthorizationFailed) {
				errs[i] = g.err
			}
			continue
		}
		switch c := plan(name, g); {
		case len(c.starts) > 0:
			// A helper is stored only after its queue, whose name sorts before it; see fetchAllOffsets.
			queue, isHelper := strings.CutSuffix(name, fsm.RedriveSuffix)
			if j, listed := slices.BinarySearch(names, queue); isHelper && listed {
				if _ = requests.Wait(); errs[j] != nil {
					continue
				}
			}
			requests.Go(func() error { errs[i] = storeShareGroup(ctx, cfg, m, tm.view, name, g, c.starts); return nil })
		case c.next != nil:
			written[i] = c.next
			requests.Go(func() error { errs[i] = storeCopy(ctx, cfg.Router, tm.view, name, c.next); return nil })
		}
	}
	_ = requests.Wait() // errs holds the errors
	for i, e := range errs {
		if e == nil {
			r.noteWritten(names[i], written[i])
			other.noteWritten(names[i], written[i])
			continue
		}
		if e = fmt.Errorf("copy the offsets of group %.255q: %w", names[i], e); reason.Of(e).Reason == reason.StaleCommit {
			superseded = e
		} else {
			err = e
		}
	}
	return superseded, err
}

// noteWritten replaces a group here with the copy that has followed it. Both r and next may be nil.
func (r *round) noteWritten(name string, next *group.Copy) {
	if r == nil || next == nil || r.local == nil {
		return
	}
	if here := r.here(name); here.Version+1 == next.Version && !here.InUse {
		if here.Copy = *next; len(next.Offsets) == 0 { // The group has been deleted.
			here.Copy = group.Copy{}
		}
		r.local[name] = *here
	}
}

// copies reports whether a mirror is the one that copies a group of its source.
func copies(view *fsm.View, m *fsm.Mirror, g *sourceGroup, here *group.Mirrored) bool {
	if g.groupType == typeShare {
		return maySelect(view, m, here.Name, true) && shareObstacle(view, m, here) == ""
	}
	owner := here.MirrorFor(view, m)
	_, isQueue := view.ShareGroup(here.Name)
	return !isQueue && owner != nil && owner.ID == m.ID && !owner.Paused
}

// storeCopy follows the group if its slot moves. The version makes a retry safe.
func storeCopy(ctx context.Context, router *routing.Router, view *fsm.View, name string, next *group.Copy) error {
	number, _ := view.GroupShard(name)
	call := routing.Call{Shard: number, Locate: routing.GroupShard(name), Idempotent: true, AttemptTimeout: attemptTimeout}
	return router.OnLeader(ctx, call, func(ctx context.Context, t routing.Target) error {
		_, err := t.RunGroup(ctx, group.Command{Group: name, Copy: next})
		return err
	})
}
