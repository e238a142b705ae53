package kafka

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/admin"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// alterTopicConfigs changes the configs of topics and returns the errors by topic name. Kafka rejects a topic or a key
// that is listed twice; here the entries apply in order, and all entries of a topic succeed or fail together.
func (c *requestContext) alterTopicConfigs(ctx context.Context, changes []*configChange, validateOnly bool) map[string]error {
	errs := make(map[string]error)
	for len(changes) > 0 {
		maps.Copy(errs, c.tryTopicConfigChanges(ctx, changes, validateOnly))
		changes = slices.DeleteFunc(slices.Clone(changes), func(change *configChange) bool { return !fsm.IsConfigConflict(errs[change.name]) })
	}
	return errs
}

// tryTopicConfigChanges derives the changes from the topics' latest configs, and returns a result for each topic.
func (c *requestContext) tryTopicConfigChanges(ctx context.Context, changes []*configChange, validateOnly bool) map[string]error {
	var refs []locate.TopicRef
	byTopic := make(map[string][]*configChange)
	for _, change := range changes {
		if byTopic[change.name] == nil {
			refs = append(refs, locate.TopicRef{Name: &change.name})
		}
		byTopic[change.name] = append(byTopic[change.name], change)
	}
	errs := make(map[string]error)
	var valid []admin.TopicChange
	for i, found := range c.findForChange(ctx, access.AlterConfigs, refs, validateOnly) {
		name := *refs[i].Name
		if errs[name] = found.Err; found.Err != nil {
			continue
		}
		change, err := editTopicConfigs(found.Topic, byTopic[name])
		if errs[name] = err; err == nil {
			valid = append(valid, change)
		}
	}
	options := admin.TopicOptions{KafkaRules: true, ValidateOnly: validateOnly, AfterBarrier: true}
	for i, result := range c.admin.AlterTopics(ctx, valid, options) {
		errs[valid[i].Name] = result.Err
	}
	return errs
}

// configEdit accumulates the operations on one topic. It records only the keys that the operations touch, so that
// concurrent changes to other keys are preserved.
type configEdit struct {
	topic *fsm.Topic
	set   map[string]string
	// unset contains only keys that are set on the topic. As in Kafka, deleting any other key succeeds and does
	// nothing.
	unset map[string]bool
	// derived is set if the result depends on the topic's current configs.
	derived bool
}

func editTopicConfigs(t *fsm.Topic, changes []*configChange) (admin.TopicChange, error) {
	e := configEdit{topic: t, set: make(map[string]string), unset: make(map[string]bool)}
	for _, change := range changes {
		if change.replace {
			e.derived = true
			clear(e.set)
			for key := range t.Config {
				e.unset[key] = true
			}
		}
		for _, op := range change.ops {
			if change.replace && op.Value == nil { // Kafka rejects a null value; earlier StreamHouse releases treated it as unset.
				continue
			}
			if err := e.apply(op); err != nil {
				return admin.TopicChange{}, err
			}
		}
	}
	result := admin.TopicChange{Name: t.Name, Set: e.set, Unset: slices.Sorted(maps.Keys(e.unset))}
	if e.derived {
		result.BasedOn = fsm.ConfigChecksum(t.Config)
	}
	return result, nil
}

func (e *configEdit) apply(op kmsg.IncrementalAlterConfigsRequestResourceConfig) error {
	switch {
	case op.Op < kmsg.IncrementalAlterConfigOpSet || op.Op > kmsg.IncrementalAlterConfigOpSubtract:
		return reason.Invalid("operation", "got %d for %.64q; must be from 0 to 3", op.Op, op.Name)
	case op.Op == kmsg.IncrementalAlterConfigOpDelete:
		delete(e.set, op.Name)
		if _, ok := e.topic.Config[op.Name]; ok {
			e.unset[op.Name] = true
		}
		return nil
	case op.Value == nil:
		return reason.Invalid("configs", "the value of %.64q is null", op.Name)
	case op.Op == kmsg.IncrementalAlterConfigOpSet:
		e.set[op.Name] = *op.Value
	case fsm.ConfigOf(op.Name).Type != fsm.ListConfig:
		return reason.Invalid("config", "cannot apply %s to %.64q, which is not a list", op.Op, op.Name)
	default:
		// Validate after every operation, so that many appends cannot grow the list without limit.
		list, err := fsm.ParseKafkaConfig(op.Name, editList(e.value(op.Name), *op.Value, op.Op == kmsg.IncrementalAlterConfigOpAppend))
		if err != nil {
			return reason.Invalid("config", "%s", err)
		}
		e.set[op.Name], e.derived = list, true
	}
	delete(e.unset, op.Name)
	return nil
}

// value returns the value of a config after the operations applied so far.
func (e *configEdit) value(key string) string {
	if value, ok := e.set[key]; ok {
		return value
	}
	if value, ok := e.topic.Config[key]; ok && !e.unset[key] {
		return value
	}
	return fsm.ConfigDefault(key)
}

// editList adds items to a comma-separated list, or removes them from it.
func editList(list, items string, add bool) string {
	old, changed := fsm.SplitConfigList(list), fsm.SplitConfigList(items)
	if add {
		return strings.Join(append(old, changed...), ",")
	}
	return joinWithout(old, changed)
}

// joinWithout returns a comma-separated list of the items that are not in removed. It modifies both slices.
func joinWithout(items, removed []string) string {
	slices.Sort(removed)
	return strings.Join(slices.DeleteFunc(items, func(item string) bool {
		_, found := slices.BinarySearch(removed, item)
		return found
	}), ",")
}
