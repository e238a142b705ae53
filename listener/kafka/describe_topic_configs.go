package kafka

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/fsm"
)

// topicConfigInfo is what DescribeConfigs reports about a topic config besides its value.
type topicConfigInfo struct {
	kind kmsg.ConfigType
	// synonym is the broker config that provides the default in Kafka. It is empty if Kafka lists none.
	synonym string
}

const (
	boolConfig   = kmsg.ConfigTypeBoolean
	doubleConfig = kmsg.ConfigTypeDouble
	intConfig    = kmsg.ConfigTypeInt
	listConfig   = kmsg.ConfigTypeList
	longConfig   = kmsg.ConfigTypeLong
	stringConfig = kmsg.ConfigTypeString
)

var topicConfigInfos = map[string]topicConfigInfo{
	fsm.ConfigCleanupPolicy:   {listConfig, "log.cleanup.policy"},
	fsm.ConfigMaxMessageBytes: {intConfig, "message.max.bytes"},
	fsm.ConfigRetentionBytes:  {longConfig, "log.retention.bytes"},
	fsm.ConfigRetentionMs:     {longConfig, ""},
	fsm.ConfigTimestampAfter:  {longConfig, "log.message.timestamp.after.max.ms"},
	fsm.ConfigTimestampBefore: {longConfig, "log.message.timestamp.before.max.ms"},
	fsm.ConfigTimestampType:   {stringConfig, "log.message.timestamp.type"},

	fsm.ConfigConditionalAppend: {boolConfig, ""},

	fsm.ConfigSchemaValidation:     {stringConfig, ""},
	fsm.ConfigKeyValidation:        {boolConfig, ""},
	fsm.ConfigValueValidation:      {boolConfig, ""},
	fsm.ConfigKeySubjectStrategy:   {stringConfig, ""},
	fsm.ConfigValueSubjectStrategy: {stringConfig, ""},
	fsm.ConfigSchemaContext:        {stringConfig, ""},

	fsm.ConfigDeleteRetention:  {longConfig, "log.cleaner.delete.retention.ms"},
	fsm.ConfigMaxCompactionLag: {longConfig, "log.cleaner.max.compaction.lag.ms"},
	fsm.ConfigMinDirtyRatio:    {doubleConfig, "log.cleaner.min.cleanable.ratio"},
	fsm.ConfigMinCompactionLag: {longConfig, "log.cleaner.min.compaction.lag.ms"},
	fsm.ConfigSegmentMs:        {longConfig, ""},

	"message.timestamp.difference.max.ms": {longConfig, ""},

	"compression.gzip.level":                  {kind: intConfig, synonym: "compression.gzip.level"},
	"compression.lz4.level":                   {kind: intConfig, synonym: "compression.lz4.level"},
	"compression.type":                        {kind: stringConfig, synonym: "compression.type"},
	"compression.zstd.level":                  {kind: intConfig, synonym: "compression.zstd.level"},
	"errors.deadletterqueue.group.enable":     {kind: boolConfig},
	"file.delete.delay.ms":                    {kind: longConfig, synonym: "log.segment.delete.delay.ms"},
	"flush.messages":                          {kind: longConfig, synonym: "log.flush.interval.messages"},
	"flush.ms":                                {kind: longConfig},
	"follower.replication.throttled.replicas": {kind: listConfig},
	"index.interval.bytes":                    {kind: intConfig, synonym: "log.index.interval.bytes"},
	"internal.segment.bytes":                  {kind: intConfig},
	"leader.replication.throttled.replicas":   {kind: listConfig},
	"local.retention.bytes":                   {kind: longConfig, synonym: "log.local.retention.bytes"},
	"local.retention.ms":                      {kind: longConfig, synonym: "log.local.retention.ms"},
	"max.decompressed.message.bytes":          {kind: intConfig, synonym: "max.decompressed.message.bytes"},
	"message.downconversion.enable":           {kind: boolConfig},
	"message.format.version":                  {kind: stringConfig},
	"min.insync.replicas":                     {kind: intConfig, synonym: "min.insync.replicas"},
	"preallocate":                             {kind: boolConfig, synonym: "log.preallocate"},
	"remote.copy.lag.bytes":                   {kind: longConfig, synonym: "log.remote.copy.lag.bytes"},
	"remote.copy.lag.ms":                      {kind: longConfig, synonym: "log.remote.copy.lag.ms"},
	"remote.log.copy.disable":                 {kind: boolConfig},
	"remote.log.delete.on.disable":            {kind: boolConfig},
	"remote.storage.enable":                   {kind: boolConfig},
	"segment.bytes":                           {kind: intConfig, synonym: "log.segment.bytes"},
	"segment.index.bytes":                     {kind: intConfig, synonym: "log.index.size.max.bytes"},
	"segment.jitter.ms":                       {kind: longConfig},
	"unclean.leader.election.enable":          {kind: boolConfig, synonym: "unclean.leader.election.enable"},
}

// listedTopicConfigs returns the keys of the configs that Kafka clients see. A config that Apache Kafka lacks is listed
// only if the topic sets it, so that tools can copy all configs of an ordinary topic to Kafka.
func listedTopicConfigs(t *fsm.Topic) []string {
	return slices.DeleteFunc(slices.Clone(t.ConfigKeys()), func(key string) bool {
		_, set := t.Config[key]
		return !set && fsm.IsExtensionConfig(key)
	})
}

// topicConfig returns the value that a topic sets, or else the default.
func (c *requestContext) topicConfig(t *fsm.Topic, key string) (string, kmsg.ConfigSource) {
	if value, set := t.Config[key]; set {
		return value, kmsg.ConfigSourceDynamicTopicConfig
	}
	return c.admin.DefaultTopicConfig(key), kmsg.ConfigSourceDefaultConfig
}

// describeTopicConfigs returns the part of a DescribeConfigs response for one topic. An empty list of names selects all
// configs.
func (c *requestContext) describeTopicConfigs(
	ctx context.Context, r *kmsg.DescribeConfigsRequest, requested *kmsg.DescribeConfigsRequestResource, found locate.TopicResult,
) kmsg.DescribeConfigsResponseResource {
	out := kmsg.NewDescribeConfigsResponseResource()
	out.ResourceType, out.ResourceName = requested.ResourceType, requested.ResourceName
	if found.Err != nil {
		if out.ErrorCode, out.ErrorMessage = topicAdminCode(found.Err), c.message(ctx, found.Err); out.ErrorCode == codeNotController {
			out.ErrorCode = codeRequestTimedOut // NOT_CONTROLLER does not apply: any broker serves this request
		}
		return out
	}
	for _, key := range listedTopicConfigs(found.Topic) {
		if len(requested.ConfigNames) > 0 && !slices.Contains(requested.ConfigNames, key) {
			continue
		}
		info := topicConfigInfos[key]
		value, source := c.topicConfig(found.Topic, key)
		d := kmsg.NewDescribeConfigsResponseResourceConfig()
		d.Name, d.Value, d.ConfigType, d.Source, d.IsDefault = key, &value, info.kind, source, source == kmsg.ConfigSourceDefaultConfig
		if r.IncludeSynonyms && !d.IsDefault {
			d.ConfigSynonyms = append(d.ConfigSynonyms, kmsg.DescribeConfigsResponseResourceConfigConfigSynonym{Name: key, Value: &value, Source: source})
		}
		if r.IncludeSynonyms && info.synonym != "" {
			d.ConfigSynonyms = append(d.ConfigSynonyms, kmsg.DescribeConfigsResponseResourceConfigConfigSynonym{
				Name: info.synonym, Value: new(c.admin.DefaultTopicConfig(key)), Source: kmsg.ConfigSourceDefaultConfig,
			})
		}
		if r.IncludeDocumentation {
			d.Documentation = new(fsm.ConfigDescription(key))
		}
		out.Configs = append(out.Configs, d)
	}
	return out
}
