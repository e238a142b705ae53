package groups

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"golang.org/x/sync/errgroup"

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
	// behind names a target that was not reached at the last check.
	behind error
}

// startRound reads the selected groups from the coordinators here.
func startRound(ctx context.Context, view *fsm.View, router *routing.Router, m *fsm.Mirror) (*round, error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	r := &round{started: time.Now(), local: make(map[string]group.Mirrored)}
	shards := slots.Shards(view)
	byShard := make([][]group.Mirrored, len(shards))
	var requests errgroup.Group
	requests.SetLimit(concurrentRequests)
	for i, number := range shards {
		requests.Go(func() error {
			call := routing.Call{Shard: number, Idempotent: true, Read: true, AttemptTimeout: attemptTimeout}
			return router.OnLeader(ctx, call, func(ctx context.Context, t routing.Target) (err error) {
				byShard[i], err = t.MirroredGroups(ctx, m.Spec.GetGroups())
				return err
			})
		})
	}
	if err := requests.Wait(); err != nil {
		return nil, fmt.Errorf("list the consumer groups of this cluster: %w", err)
	}
	for _, g := range slices.Concat(byShard...) {
		r.local[g.Name] = g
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
func (r *round) readSource(ctx context.Context, client *source.Client, m *fsm.Mirror) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	groups, err := listGroups(ctx, client, m.Groups.Match)
	if err != nil {
		return err
	}
	for name, g := range r.local {
		// The list can omit a group whose coordinator is changing, so only that coordinator proves that the group is gone.
		if g.IsCopy() && g.MirrorID == m.ID && groups[name] == nil {
			groups[name] = &sourceGroup{}
		}
	}
	consumer, share := make(map[string]*sourceGroup), make(map[string]*sourceGroup)
	for name, g := range groups {
		switch {
		case unsupported(name) != "":
		case g.groupType == typeShare:
			share[name] = g
		default:
			consumer[name] = g
		}
	}
	fetchOffsets(ctx, client, consumer, false)
	fetchShareGroups(ctx, client, share)
	meta, err := client.Metadata(ctx)
	if err == nil {
		r.groups, r.topics = groups, meta.Topics
	}
	return err
}

// unsupported says why a group cannot be copied, or returns "".
func unsupported(name string) string {
	if err := group.ValidateKafkaName(name); err != nil {
		return "it is not copied, because its name is invalid: " + err.Error()
	}
	return ""
}

// readTargets reads the high watermarks of all partitions that are being copied, because any of them may hold the output
// of a group.
func (r *round) readTargets(ctx context.Context, client *source.Client, tm topicMap) (err error) {
	var partitions []source.TopicPartition
	for name, t := range r.topics {
		if !tm.copying(name) {
			continue
		}
		if t.Err != nil {
			return t.Err
		}
		for i := range t.Partitions {
			partitions = append(partitions, source.TopicPartition{Topic: name, Partition: int32(i)})
		}
	}
	r.targets, err = highWatermarks(ctx, client, partitions)
	r.targets = slices.DeleteFunc(r.targets, func(t target) bool { return t.offset == 0 })
	return err
}

// reachable reports whether a later round still finds all targets at the source, which may have truncated or deleted them.
func (r *round) reachable(later *round) bool {
	return !slices.ContainsFunc(r.targets, func(t target) bool {
		i, ok := slices.BinarySearchFunc(later.targets, t, compareTargets)
		return !ok || later.targets[i].offset < t.offset
	})
}

// store sends the offsets that have changed to their coordinators. A group that fails does not affect the others.
// superseded is the rejection of a group that has changed here since the round started.
func (r *round) store(ctx context.Context, cfg Config, m *fsm.Mirror, tm topicMap) (superseded, err error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	names := slices.Sorted(maps.Keys(r.groups))
	errs := make([]error, len(names))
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
		if g.groupType == typeShare {
			requests.Go(func() error { errs[i] = storeShareGroup(ctx, cfg, m, tm, name, g); return nil })
			continue
		}
		next := &group.Copy{MirrorState: group.MirrorState{MirrorID: m.ID, Version: here.Version + 1}, Offsets: tm.translate(g, here.Offsets)}
		if slices.Equal(next.Offsets, here.Offsets) && (here.MirrorID == m.ID || len(next.Offsets) == 0) {
			continue
		}
		requests.Go(func() error { errs[i] = storeCopy(ctx, cfg.Router, tm.view, name, next); return nil })
	}
	_ = requests.Wait() // errs holds the errors
	for i, e := range errs {
		if e == nil {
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

// copies reports whether a mirror is the one that copies a group of its source.
func copies(view *fsm.View, m *fsm.Mirror, g *sourceGroup, here *group.Mirrored) bool {
	if g.groupType == typeShare {
		return shareObstacle(view, m, here) == ""
	}
	owner := here.Mirror(view)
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
