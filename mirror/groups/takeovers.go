package groups

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/mirror/source"
	"github.com/streamhouse/streamhouse/shard/group"
)

const (
	// checkTimeout limits one check of a group. It covers the default interval of a mirror, and is below the five seconds
	// that a forwarded request may take.
	checkTimeout = 4 * time.Second
	// downBackoff is how long checks fail immediately after a source was unreachable. A monitoring tool would otherwise
	// wait for a timeout for each group.
	downBackoff = 5 * time.Second
	// goneAfter is how long the source of a finished mirror must fail before its groups continue without it.
	goneAfter = 10 * time.Second
	// maxFailureGap is the longest time between two failures that count as one outage.
	maxFailureGap = time.Minute
)

// Takeovers checks groups at their sources for the coordinators of a node. It is safe for concurrent use.
type Takeovers struct {
	meta Metadata
	pool *source.Pool

	mu sync.Mutex
	// mirrors is keyed by the mirror's ID.
	mirrors map[string]mirrorStats
}

var _ group.Source = (*Takeovers)(nil)

type mirrorStats struct {
	takeovers int
	// failingSince and failedAt are the times of the first and the last of consecutive failures to reach the source.
	// downErr is the last error, or nil if the source has responded since.
	failingSince, failedAt time.Time
	downErr                error
}

// NewTakeovers returns a Takeovers. It starts no goroutines, and reg may be nil.
func NewTakeovers(meta Metadata, pool *source.Pool, reg prometheus.Registerer) *Takeovers {
	t := &Takeovers{meta: meta, pool: pool, mirrors: make(map[string]mirrorStats)}
	if reg != nil {
		reg.MustRegister(collector{t})
	}
	return t
}

func (t *Takeovers) stats(m *fsm.Mirror) mirrorStats {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.mirrors[m.ID]
}

// update changes the statistics of a mirror, and evicts those of deleted mirrors.
func (t *Takeovers) update(m *fsm.Mirror, change func(*mirrorStats)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.mirrors[m.ID]
	change(&s)
	t.mirrors[m.ID] = s
	maps.DeleteFunc(t.mirrors, func(id string, _ mirrorStats) bool {
		return !slices.ContainsFunc(t.meta.View().Mirrors(), func(m *fsm.Mirror) bool { return m.ID == id })
	})
}

// CountTakeover implements group.Source.
func (t *Takeovers) CountTakeover(m *fsm.Mirror) { t.update(m, func(s *mirrorStats) { s.takeovers++ }) }

// Final implements group.Source.
func (t *Takeovers) Final(ctx context.Context, m *fsm.Mirror, name string, stored []group.Offset) ([]group.Offset, int64, error) {
	res, err := t.check(ctx, m, name, stored)
	if err == nil && res.waited { // The group may have become active in the meantime.
		if res, err = t.check(ctx, m, name, stored); err == nil && res.waited {
			err = errors.New("the group is still committing offsets at the source")
		}
	}
	switch view := t.meta.View(); {
	case err != nil:
	case staysOnPrimary(view, m, name, res.offsets):
		err = fmt.Errorf("this cluster is a standby; to move the group before its topics are promoted, name it in: "+
			"streamhouse mirror alter %s --allow-takeover PATTERN", m.Name)
	case outrunsOutput(view, m, name, res.offsets, stored):
		err = errOutput
	}
	return res.offsets, res.sourceSum, err
}

// staysOnPrimary reports whether a standby must not take a group over. A consumer that uses the name of an idle group
// would otherwise end the copying of its offsets. The promotion of one of its topics also allows the takeover, and a
// group without offsets in the copies has nothing to lose.
func staysOnPrimary(view *fsm.View, m *fsm.Mirror, name string, final []group.Offset) bool {
	if !m.Spec.GetKeep() || view.FeatureLevel() < fsm.FeatureLevelSafeDefaults || m.AllowTakeover.Match(name) {
		return false
	}
	return len(final) > 0 && !slices.ContainsFunc(final, func(o group.Offset) bool {
		p, exists := view.Partition(o.PartitionID)
		return exists && !view.TopicOf(p).Mirrored()
	})
}

var errOutput = errors.New("its final offsets are copied only after the records that were written before them; " +
	"to let it continue at its copied offsets, exclude the group from the mirror")

// outrunsOutput reports whether a takeover must wait until a round has stored the final offsets, and has thus found their
// output here. A standby waits, because its source may be about to fail. So does a Kafka Streams application, which cannot
// run before its topics are promoted. Any other group moves while its output still goes to the source, so waiting would
// protect nothing.
func outrunsOutput(view *fsm.View, m *fsm.Mirror, name string, final, stored []group.Offset) bool {
	copied := offsetsByID(stored)
	ahead := slices.ContainsFunc(final, func(o group.Offset) bool {
		t, ok := view.MirroredTopic(o.PartitionID)
		return ok && view.Copying(t) && o.Offset > copied[o.PartitionID].Offset
	})
	return ahead && !m.Paused && (m.Spec.GetKeep() || hasStreamsTopics(view, name))
}

// hasStreamsTopics reports whether an unpromoted topic is named like an internal topic of a Kafka Streams application.
func hasStreamsTopics(view *fsm.View, application string) bool {
	for t := range view.Topics() {
		internal := strings.HasSuffix(t.Name, "-repartition") || strings.HasSuffix(t.Name, "-changelog")
		if internal && t.Mirrored() && strings.HasPrefix(t.Name, application+"-") {
			return true
		}
	}
	return false
}

// Current implements group.Source.
func (t *Takeovers) Current(ctx context.Context, m *fsm.Mirror, name string, stored []group.Offset) ([]group.Offset, error) {
	res, err := t.check(ctx, m, name, stored)
	return res.offsets, err
}

type checkResult struct {
	offsets   []group.Offset
	sourceSum int64
	// waited means that records were still missing here when the offsets were read.
	waited bool
}

// check succeeds if a group has no members at the source, and the records below its offsets are here. It also succeeds,
// with the stored offsets, if the source is gone after the promotion.
func (t *Takeovers) check(ctx context.Context, m *fsm.Mirror, name string, stored []group.Offset) (res checkResult, err error) {
	if err := ctx.Err(); err != nil { // One request may name many groups.
		return res, err
	}
	// The caller's deadline must not make the source look unreachable.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), checkTimeout)
	defer cancel()
	client, err := t.connect(ctx, m)
	if err == nil {
		return t.checkSource(ctx, client, m, name, stored)
	}
	if s := t.stats(m); m.Finished && s.failedAt.Sub(s.failingSince) >= goneAfter {
		return checkResult{offsets: stored, sourceSum: group.SourceUnchecked}, nil
	}
	return res, err
}

// connect returns a client once the source has responded with the right cluster id.
func (t *Takeovers) connect(ctx context.Context, m *fsm.Mirror) (*source.Client, error) {
	if s := t.stats(m); s.downErr != nil && time.Since(s.failedAt) < downBackoff {
		return nil, s.downErr
	}
	client, err := t.pool.Get(m)
	if err == nil {
		_, err = client.ClusterID(ctx)
	}
	t.update(m, func(s *mirrorStats) {
		if s.downErr == nil || err == nil || time.Since(s.failedAt) > maxFailureGap {
			s.failingSince = time.Now()
		}
		s.downErr, s.failedAt = err, time.Now()
	})
	return client, err
}

func (t *Takeovers) checkSource(ctx context.Context, client *source.Client, m *fsm.Mirror, name string, stored []group.Offset) (res checkResult, err error) {
	g, err := finalOffsets(ctx, client, name)
	if err != nil || len(g.offsets)+len(stored) == 0 {
		return res, err
	}
	if err := t.meta.Barrier(ctx); err != nil { // A topic may have been reset or resumed.
		return res, fmt.Errorf("wait for this cluster's metadata: %w", err)
	}
	topics, err := t.topicsOf(ctx, client, g, stored)
	if err != nil {
		return res, err
	}
	tm := newTopicMap(t.meta.View(), m, topics)
	var behind []source.TopicPartition
	for tp, o := range g.offsets {
		if _, end, ok := tm.partition(tp); (!ok || end < o.Offset) && tm.growing(tp.Topic) {
			behind = append(behind, tp)
		}
	}
	targets, err := highWatermarks(ctx, client, behind)
	if err != nil {
		return res, err
	}
	for i := range targets {
		goal := &targets[i]
		goal.offset = min(goal.offset, g.offsets[goal.TopicPartition].Offset) // Kafka accepts a commit beyond the end.
		_, end, ok := tm.partition(goal.TopicPartition)
		res.waited = res.waited || !ok || end < goal.offset
	}
	if tm, err = awaitTargets(ctx, t.meta, m, topics, targets); err != nil {
		return res, err
	}
	res.offsets, res.sourceSum = tm.translate(g, stored), g.sum(tm)
	return res, nil
}

// finalOffsets reads the offsets after the members, because a member commits before it leaves.
func finalOffsets(ctx context.Context, client *source.Client, name string) (*sourceGroup, error) {
	switch members, err := countMembers(ctx, client, name); {
	case err != nil:
		return nil, err
	case members > 0:
		return nil, errors.New("the group still has members at the source")
	}
	g := &sourceGroup{}
	if fetchOffsets(ctx, client, map[string]*sourceGroup{name: g}, true); errors.Is(g.err, kerr.UnstableOffsetCommit) {
		return nil, errors.New("an open transaction at the source has offsets of the group")
	}
	return g, g.err
}

// topicsOf describes the topics in which a group has offsets on either side, and omits those that the source has deleted.
func (t *Takeovers) topicsOf(ctx context.Context, client *source.Client, g *sourceGroup, stored []group.Offset) (map[string]source.Topic, error) {
	var names []string
	for tp := range g.offsets {
		names = append(names, tp.Topic)
	}
	for _, o := range stored {
		if topic, _, ok := t.meta.View().PartitionName(o.PartitionID); ok {
			names = append(names, topic)
		}
	}
	meta, err := client.Metadata(ctx, names...)
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(meta.Topics, func(_ string, t source.Topic) bool { return errors.Is(t.Err, kerr.UnknownTopicOrPartition) })
	return meta.Topics, nil
}
