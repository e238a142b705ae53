package admin

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/google/uuid"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/cluster/metadata"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/clustertime"
	"github.com/streamhouse/streamhouse/internal/precondition"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// maxNewTopics limits how many topics one request can create, because a Kafka response lists about 1.3 kB of configs
// for each topic.
const maxNewTopics = 20_000

// TopicOptions apply to all topics of a request.
type TopicOptions struct {
	// KafkaRules selects Kafka's config syntax, config ranges and error precedence.
	KafkaRules bool
	// ValidateOnly returns the results without changing anything.
	ValidateOnly bool
	// AfterBarrier means that the caller has already waited for current metadata during this request.
	AfterBarrier bool
}

// NewTopic describes a topic to create.
type NewTopic struct {
	Name       string
	Partitions int32
	Config     map[string]string
	// ValidationErr is set if the listener has rejected a protocol-specific field. It becomes the topic's error, unless
	// the caller lacks permission or the topic is reported as already existing.
	ValidationErr error
}

// TopicChange sets and unsets configs, and increases the partition count unless Partitions is 0.
type TopicChange struct {
	Name       string
	Partitions int32
	Set        map[string]string
	Unset      []string
	// EnableCompaction ends the hold on a topic that had the compact policy before fsm.FeatureLevelMerges.
	EnableCompaction bool
	// Confirm accepts that the change can delete records. KafkaRules implies it, because Kafka's requests cannot say so.
	Confirm bool
	// BasedOn is the fsm.ConfigChecksum of the configs from which the change was derived, or 0. If the topic has other
	// configs by now, the change fails with an error for which fsm.IsConfigConflict is true.
	BasedOn uint64
}

// topicRequest collects the changes of one request, so that they are committed together. Each topic succeeds or fails
// on its own.
type topicRequest struct {
	a *Topics
	*locate.TopicFinder
	TopicOptions

	results  []locate.TopicResult
	commands []*metav1.Command
	// finish holds, for each command, the function that receives its outcome.
	finish []func(error)
	// newPartitions counts the partitions that the request's earlier topics would add. It is used only with
	// ValidateOnly.
	newPartitions int
	// reserve charges partitions to the caller's quota.
	reserve func(ctx context.Context, partitions int) (finish func(error), err error)
	// deletedMs returns the time of all deletions, and nowMs that of all other commands. The clock is read for the first
	// command, so that the wait for a barrier does not backdate a deletion.
	nowMs, deletedMs func() int64
}

func (a *Topics) newTopicRequest(topics int, options TopicOptions) *topicRequest {
	return &topicRequest{
		a: a, TopicFinder: a.locator.NewTopicFinder(), TopicOptions: options, results: make([]locate.TopicResult, topics),
		reserve: a.auth.ReservePartitions, nowMs: sync.OnceValue(func() int64 { return clustertime.Now().UnixMilli() }),
		deletedMs: sync.OnceValue(func() int64 { return clustertime.Latest().UnixMilli() }),
	}
}

// add queues the command for topic i. partitions is the number of partitions that the command adds or deletes. audit is
// called with the command's error, and must log the outcome and return that error.
func (r *topicRequest) add(ctx context.Context, i, partitions int, command *metav1.Command, audit func(error) error) error {
	if r.ValidateOnly {
		total := r.a.meta.View().NumPartitions() + r.newPartitions + partitions
		if partitions > 0 && total > fsm.MaxTotalPartitions {
			return reason.Invalid("partitions", "the cluster would have %d partitions; the limit is %d", total, fsm.MaxTotalPartitions)
		}
		r.newPartitions += max(partitions, 0)
		return nil
	}
	finishQuota, err := r.reserve(ctx, partitions)
	if err != nil {
		return err
	}
	r.commands = append(r.commands, command)
	r.finish = append(r.finish, func(err error) {
		finishQuota(err)
		if audit(err) != nil {
			r.results[i] = locate.TopicResult{Err: err}
		}
	})
	return nil
}

func (r *topicRequest) commit(ctx context.Context) []locate.TopicResult {
	for i, err := range metadata.ProposeAll(ctx, r.a.cfg.Commands, r.a.meta.View().FeatureLevel(), r.commands) {
		r.finish[i](err)
	}
	return r.results
}

// CreateTopics creates topics and returns one result for each. With ValidateOnly, the returned topics have no partition
// ids.
func (a *Topics) CreateTopics(ctx context.Context, topics []NewTopic, options TopicOptions) []locate.TopicResult {
	r := a.newTopicRequest(len(topics), options)
	planned := make(map[string]bool)
	for i, t := range topics {
		if r.results[i].Topic, r.results[i].Err = r.create(ctx, i, t, planned); r.results[i].Err == nil {
			planned[t.Name] = true
		}
	}
	results := r.commit(ctx)
	view := a.meta.View()
	for i, result := range results {
		if result.Err != nil {
			continue
		}
		if t, ok := view.TopicByUUID(result.Topic.UUID); ok {
			results[i].Topic = t
			a.broker.ExportTopic(t.Name)
		}
	}
	return results
}

// create validates and queues one topic. planned holds the names that are already queued.
func (r *topicRequest) create(ctx context.Context, i int, t NewTopic, planned map[string]bool) (*fsm.Topic, error) {
	if err := r.a.auth.Authorize(ctx, access.Create, access.Topic(t.Name)); err != nil {
		return nil, err
	}
	if len(planned) == maxNewTopics {
		return nil, reason.Invalid("topics", "one request can create at most %d topics", maxNewTopics)
	}
	config, invalidErr := r.checkNewTopic(t)
	if r.ValidateOnly || invalidErr != nil && r.KafkaRules {
		switch _, err := r.Find(ctx, locate.TopicRef{Name: &t.Name}); {
		case err == nil:
			return nil, topicExists(t.Name)
		case invalidErr == nil && reason.Of(err).Reason != reason.TopicNotFound:
			return nil, err
		}
	}
	if invalidErr != nil {
		return nil, invalidErr
	}
	if planned[t.Name] {
		return nil, topicExists(t.Name)
	}
	if err := r.a.auth.CheckAudit(ctx); err != nil && !r.ValidateOnly {
		if _, findErr := r.Find(ctx, locate.TopicRef{Name: &t.Name}); findErr == nil {
			return nil, topicExists(t.Name)
		}
		return nil, err
	}
	id, err := uuid.NewRandom() // all attempts share this id, so a retry recognizes an attempt whose response was lost
	if err != nil {
		return nil, err
	}
	added := int(t.Partitions)
	if _, exists := r.a.meta.View().Topic(t.Name); exists { // Do not charge the quota, because applications often try to create their topics at every start.
		added = 0
	}
	command := fsm.NewCommand(&metav1.CreateTopic{Name: t.Name, Uuid: id[:], Partitions: uint32(t.Partitions), Config: config, TimeMs: r.nowMs()})
	err = r.add(ctx, i, added, command, func(err error) error {
		return r.a.auth.AuditChange(ctx, err, "create topic %s: partitions %d%s", t.Name, t.Partitions, describeConfigs(config))
	})
	if err != nil {
		return nil, err
	}
	return &fsm.Topic{Name: t.Name, UUID: id, Config: config}, nil
}

func topicExists(name string) error {
	return reason.New(reason.TopicExists, "topic %q already exists", name)
}

// checkNewTopic validates a new topic and returns its configs in their stored form.
func (r *topicRequest) checkNewTopic(t NewTopic) (map[string]string, error) {
	if err := fsm.ValidateName(t.Name); err != nil {
		return nil, reason.Invalid("name", "%s", err)
	}
	if err := fsm.CheckNotLetterTopic(t.Name); err != nil {
		return nil, reason.Invalid("name", "%s", err)
	}
	if t.Name == "." || t.Name == ".." {
		return nil, reason.Invalid("name", "%q is not a valid topic name, because tools that store files by topic would treat it as a directory", t.Name)
	}
	if t.ValidationErr != nil {
		return nil, t.ValidationErr
	}
	if t.Partitions < 1 || t.Partitions > fsm.MaxPartitions {
		return nil, reason.Invalid("partitions", "got %d; must be between 1 and %d", t.Partitions, fsm.MaxPartitions)
	}
	return r.checkConfig("config", t.Config, nil, nil)
}

// checkConfig validates the configs that a request sets, and returns them in their stored form. stored holds the
// topic's configs, of which the request removes those in unset.
func (r *topicRequest) checkConfig(field string, input, stored map[string]string, unset []string) (map[string]string, error) {
	config, err := r.parseConfig(input)
	if err == nil {
		changed := (&fsm.Topic{Config: stored}).WithConfigsOf(&metav1.AlterTopic{SetConfig: config, UnsetConfig: unset})
		err = fsm.CheckUsableConfig(stored, changed.Config)
	}
	if err != nil {
		return nil, reason.Invalid(field, "%s", err)
	}
	level := r.a.meta.View().FeatureLevel()
	for key, value := range config {
		if need := fsm.ConfigValueLevel(key, value); level < need {
			return nil, fsm.LevelTooLow(fmt.Sprintf("%s=%.64q", key, value), need, level)
		}
	}
	return config, nil
}

func (r *topicRequest) parseConfig(input map[string]string) (config map[string]string, err error) {
	if !r.KafkaRules {
		config = fsm.NormalizeConfig(input)
		return config, fsm.ValidateConfig(config)
	}
	config = make(map[string]string)
	for _, key := range slices.Sorted(maps.Keys(input)) {
		if config[key], err = fsm.ParseKafkaConfig(key, input[key]); err != nil {
			return nil, err
		}
	}
	return config, nil
}

// AlterTopics changes topics. Each result holds the topic as it was before the change.
func (a *Topics) AlterTopics(ctx context.Context, changes []TopicChange, options TopicOptions) []locate.TopicResult {
	r := a.newTopicRequest(len(changes), options)
	r.Latest = !options.ValidateOnly && !options.AfterBarrier // Only the latest configs show whether a change is destructive.
	orderErrs := a.checkKeyOrder(ctx, r.TopicFinder, changes)
	for i, c := range changes {
		r.results[i].Topic, r.results[i].Err = r.alter(ctx, i, c, orderErrs[c.Name])
	}
	return r.commit(ctx)
}

// alter validates and queues one change. orderErr is the topic's result of checkKeyOrder.
func (r *topicRequest) alter(ctx context.Context, i int, c TopicChange, orderErr error) (*fsm.Topic, error) {
	if err := r.authorizeChange(ctx, c); err != nil {
		return nil, err
	}
	t, err := r.Find(ctx, locate.TopicRef{Name: &c.Name})
	if err != nil {
		return nil, err
	}
	if err := locate.CheckTopic(ctx, t); err != nil {
		return nil, err
	}
	if err := r.CheckNotMirrored(ctx, t); err != nil {
		return nil, err
	}
	if err := fsm.CheckNotLetterTopic(t.Name); err != nil {
		return nil, err
	}
	if c.Partitions < 0 || c.Partitions > fsm.MaxPartitions {
		return nil, reason.Invalid("partitions", "got %d; must be between 0 and %d", c.Partitions, fsm.MaxPartitions)
	}
	config, err := r.checkConfig("set_config", c.Set, t.Config, c.Unset)
	if err != nil {
		return nil, err
	}
	for _, key := range c.Unset {
		if _, set := t.Config[key]; set {
			continue // a newer release may have set a key that this node does not know
		}
		if err := fsm.ValidateConfigKey(key); err != nil {
			return nil, reason.Invalid("unset_config", "%s", err)
		}
	}
	if orderErr != nil && int(c.Partitions) > t.NumPartitions() {
		return nil, orderErr
	}
	command := fsm.NewCommand(&metav1.AlterTopic{
		Name: c.Name, Partitions: uint32(c.Partitions), SetConfig: config, UnsetConfig: c.Unset,
		ConfigChecksum: c.BasedOn, EnableCompaction: c.EnableCompaction, TimeMs: r.nowMs(),
	})
	if err := r.a.meta.View().Guard(command, precondition.All(ctx)); err != nil {
		return nil, err
	}
	if c.EnableCompaction {
		if err := r.checkEnableCompaction(t, config, c.Unset); err != nil {
			return nil, err
		}
	}
	if r.ValidateOnly { // Otherwise, Apply checks the protection.
		alterable := func(v *fsm.View, t *fsm.Topic) error { return v.CheckAlterable(t, command.GetAlterTopic()) }
		if err := r.Check(ctx, t, alterable); err != nil {
			return nil, err
		}
	}
	if !c.Confirm && !r.KafkaRules {
		if err := r.a.checkKeepsRecords(ctx, t, command.GetAlterTopic()); err != nil {
			return nil, err
		}
	}
	err = r.add(ctx, i, int(c.Partitions)-t.NumPartitions(), command, func(err error) error {
		return r.a.auditAlteration(ctx, err, t, command.GetAlterTopic())
	})
	if err != nil {
		return nil, err
	}
	return t, nil
}

// checkEnableCompaction returns an error unless the topic will be compacted after the change. Otherwise, the request
// would succeed without the effect that its name promises.
func (r *topicRequest) checkEnableCompaction(t *fsm.Topic, set map[string]string, unset []string) error {
	if level := r.a.meta.View().FeatureLevel(); level < fsm.FeatureLevelMerges {
		return fsm.LevelTooLow("compaction", fsm.FeatureLevelMerges, level)
	}
	changed := fsm.Topic{Config: t.Config}
	if _, ok := set[fsm.ConfigCleanupPolicy]; ok || slices.Contains(unset, fsm.ConfigCleanupPolicy) {
		changed.Config = set
	}
	if !changed.EffectiveConfig().Compacted {
		return reason.Invalid("enable_compaction", "the cleanup.policy of topic %s does not include compact; set cleanup.policy=compact instead", t.Name)
	}
	return nil
}

func (r *topicRequest) authorizeChange(ctx context.Context, c TopicChange) error {
	if c.Partitions != 0 {
		if err := r.a.auth.Authorize(ctx, access.Alter, access.Topic(c.Name)); err != nil {
			return err
		}
	}
	if c.Partitions == 0 || len(c.Set)+len(c.Unset) > 0 || c.EnableCompaction {
		return r.a.auth.Authorize(ctx, access.AlterConfigs, access.Topic(c.Name))
	}
	return nil
}

// DeleteTopics deletes the referenced topics. The references are resolved when the request arrives, so a topic that is
// recreated afterward is not deleted. A lagging node may still know a previous topic of the same name, so the request
// first waits for a barrier. A reference with both a name and an id is rejected unless they belong to the same topic.
func (a *Topics) DeleteTopics(ctx context.Context, refs []locate.TopicRef) []locate.TopicResult {
	r := a.newTopicRequest(len(refs), TopicOptions{})
	r.Latest, r.reserve = true, a.auth.ReserveDeletedPartitions
	planned := make(map[[16]byte]bool)
	for i, ref := range refs {
		t, err := r.FindAuthorized(ctx, access.Delete, ref)
		if err == nil {
			err = locate.CheckTopic(ctx, t)
		}
		switch {
		case err != nil:
		case ref.ID != [16]byte{} && ref.ID != t.UUID:
			err = reason.Invalid("topic_id", "got %s, but topic %q has the ID %s", uuid.UUID(ref.ID), t.Name, uuid.UUID(t.UUID))
		case planned[t.UUID]:
			err = locate.TopicNotFound(t.Name)
		default:
			command := fsm.NewCommand(r.deleteCommand(ctx, t))
			deletion := topicDeletion(a.meta.View(), t)
			err = r.add(ctx, i, t.NumPartitions(), command, func(err error) error {
				return a.auth.AuditDestructive(ctx, err, deletion, "delete topic %s", t.Name)
			})
		}
		if r.results[i].Err = err; err == nil {
			planned[t.UUID], r.results[i].Topic = true, t
		}
	}
	return r.commit(ctx)
}

// deleteCommand returns the command that moves a topic to the trash, or deletes it permanently if there is no undelete
// window.
func (r *topicRequest) deleteCommand(ctx context.Context, t *fsm.Topic) *metav1.DeleteTopic {
	c := t.DeleteCommand(r.deletedMs())
	if window := r.a.undeleteWindow(r.a.meta.View()); window > 0 {
		c.ExpiresMs, c.DeletedBy = c.GetTimeMs()+window.Milliseconds(), r.a.auth.CallerName(ctx)
	}
	return c
}
