package kafka

import (
	"context"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/internal/reason"
)

var groupConfigTypes = map[groupconfig.Type]kmsg.ConfigType{
	groupconfig.Int:    kmsg.ConfigTypeInt,
	groupconfig.Bool:   kmsg.ConfigTypeBoolean,
	groupconfig.String: kmsg.ConfigTypeString,
	groupconfig.List:   kmsg.ConfigTypeList,
}

// describeGroupConfigs returns all configs of a group (KIP-848). The group does not have to exist. A value is
// reported as it was stored, even if another one applies.
func (c *requestContext) describeGroupConfigs(ctx context.Context, group string) ([]configEntry, error) {
	configs, err := c.admin.GroupConfigs(ctx, access.DescribeConfigs, group)
	// Tools copy what they find here to Apache Kafka, which would reject an extension.
	configs = slices.DeleteFunc(configs, func(e groupconfig.Entry) bool { return e.Extension && !e.IsSet })
	all := make([]configEntry, len(configs))
	for i := range configs {
		config := &configs[i]
		all[i] = configEntry{name: config.Name, value: &config.Value, kind: groupConfigTypes[config.Type], source: kmsg.ConfigSourceDefaultConfig, note: config.Note}
		if config.IsSet {
			all[i].source, all[i].defaultValue = kmsg.ConfigSourceGroupConfig, &config.Default
		}
	}
	return all, err
}

// alterGroupConfigs changes the configs of a group. Unlike Kafka, it accepts values that share groups cannot use.
func (c *requestContext) alterGroupConfigs(ctx context.Context, change *configChange) error {
	configs, err := c.admin.GroupConfigs(ctx, access.AlterConfigs, change.name)
	if err != nil {
		return err
	}
	out := fsm.GroupConfigChange{Set: make(map[string]string), Replace: change.replace}
	for _, op := range change.ops {
		switch op.Op {
		case kmsg.IncrementalAlterConfigOpSet:
			out.Set[op.Name] = *op.Value
		case kmsg.IncrementalAlterConfigOpDelete:
			out.Unset = append(out.Unset, op.Name)
		default:
			i := slices.IndexFunc(configs, func(config groupconfig.Entry) bool { return config.Name == op.Name })
			if i < 0 || configs[i].Type != groupconfig.List {
				return reason.Invalid("config", "cannot apply %s to %.64q, which is not a list", op.Op, op.Name)
			}
			out.Set[op.Name] = editGroupList(configs[i].Value, *op.Value, op.Op == kmsg.IncrementalAlterConfigOpAppend)
		}
	}
	return c.admin.AlterGroupConfigs(ctx, change.name, out, change.validateOnly)
}

// editGroupList adds items to a comma-separated list, or removes them from it.
func editGroupList(list, items string, add bool) string {
	split := func(s string) []string {
		return strings.FieldsFunc(s, func(r rune) bool { return r == ',' || r == ' ' })
	}
	old, changed := split(list), split(items)
	if add {
		changed = slices.DeleteFunc(changed, func(item string) bool { return slices.Contains(old, item) })
		return strings.Join(append(old, changed...), ",")
	}
	return joinWithout(old, changed)
}
