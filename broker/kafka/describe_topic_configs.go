package kafka

import (
	"cmp"
	"context"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/broker"
	"github.com/streamhouse/streamhouse/fsm"
)

// topicConfigInfo is what DescribeConfigs reports about a topic config besides its value.
type topicConfigInfo struct {
	kind kmsg.ConfigType
	// synonym is the broker config that provides the default in Kafka. It is empty if Kafka lists none.
	synonym string
	// doc is empty for a config that has no effect.
	doc string
}

const noEffectDoc = "Stored for compatibility with Apache Kafka. It has no effect."

const (
	boolConfig   = kmsg.ConfigTypeBoolean
	doubleConfig = kmsg.ConfigTypeDouble
	intConfig    = kmsg.ConfigTypeInt
	listConfig   = kmsg.ConfigTypeList
	longConfig   = kmsg.ConfigTypeLong
	stringConfig = kmsg.ConfigTypeString
)

var topicConfigInfos = map[string]topicConfigInfo{
	fsm.ConfigCleanupPolicy:   {listConfig, "log.cleanup.policy", "With delete, retention applies. With compact, every record needs a key, and the older values of each key are removed."},
	fsm.ConfigMaxMessageBytes: {intConfig, "message.max.bytes", "The maximum size of a write. The node's own limit applies if it is lower."},
	fsm.ConfigRetentionBytes:  {longConfig, "log.retention.bytes", "The maximum number of bytes that each partition retains. A negative value means no limit."},
	fsm.ConfigRetentionMs:     {longConfig, "", "How long records are retained after their upload. -1 means no limit."},
	fsm.ConfigTimestampAfter:  {longConfig, "log.message.timestamp.after.max.ms", "How much later than its arrival time a record's timestamp may be."},
	fsm.ConfigTimestampBefore: {longConfig, "log.message.timestamp.before.max.ms", "How much earlier than its arrival time a record's timestamp may be."},
	fsm.ConfigTimestampType:   {stringConfig, "log.message.timestamp.type", "Whether a record's timestamp is set by the producer or is its arrival time."},

	fsm.ConfigDeleteRetention:  {longConfig, "log.cleaner.delete.retention.ms", "How long a tombstone is retained after compaction has removed the older values of its key."},
	fsm.ConfigMaxCompactionLag: {longConfig, "log.cleaner.max.compaction.lag.ms", "How long after its upload a record causes a compaction, regardless of the dirty ratio."},
	fsm.ConfigMinDirtyRatio:    {doubleConfig, "log.cleaner.min.cleanable.ratio", "The share of uncompacted bytes above which a partition is compacted."},
	fsm.ConfigMinCompactionLag: {longConfig, "log.cleaner.min.compaction.lag.ms", "How long after its upload a record is safe from compaction."},
	fsm.ConfigSegmentMs:        {longConfig, "", "The longest time for which a few uncompacted records wait for more before they are compacted."},

	"message.timestamp.difference.max.ms": {longConfig, "", "The default of message.timestamp.before.max.ms and message.timestamp.after.max.ms."},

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

// listedConfigKeys is the sorted list of configs that are reported even if a topic does not set them.
var listedConfigKeys = fsm.ConfigKeys()

// topicConfigKeys returns the sorted union of listedConfigKeys and the keys that the topic sets. The caller must not
// modify the result.
func topicConfigKeys(t *fsm.Topic) []string {
	keys := slices.Clip(listedConfigKeys)
	for key := range t.Config {
		if i, listed := slices.BinarySearch(keys, key); !listed {
			keys = slices.Insert(keys, i, key)
		}
	}
	return keys
}

// topicConfig returns the value that a topic sets, or else the default.
func (c *requestContext) topicConfig(t *fsm.Topic, key string) (string, kmsg.ConfigSource) {
	if value, set := t.Config[key]; set {
		return value, kmsg.ConfigSourceDynamicTopicConfig
	}
	return c.defaultTopicConfig(key), kmsg.ConfigSourceDefaultConfig
}

func (c *requestContext) defaultTopicConfig(key string) string {
	if key == fsm.ConfigMaxMessageBytes {
		return strconv.Itoa(c.broker.Limits(&fsm.Topic{}).RecordBytes)
	}
	return fsm.ConfigDefault(key)
}

// describeTopicConfigs returns the part of a DescribeConfigs response for one topic. An empty list of names selects all
// configs.
func (c *requestContext) describeTopicConfigs(
	ctx context.Context, r *kmsg.DescribeConfigsRequest, requested *kmsg.DescribeConfigsRequestResource, found broker.TopicResult,
) kmsg.DescribeConfigsResponseResource {
	out := kmsg.NewDescribeConfigsResponseResource()
	out.ResourceType, out.ResourceName = requested.ResourceType, requested.ResourceName
	if found.Err != nil {
		if out.ErrorCode, out.ErrorMessage = topicAdminCode(found.Err), c.message(ctx, found.Err); out.ErrorCode == codeNotController {
			out.ErrorCode = codeRequestTimedOut // NOT_CONTROLLER does not apply: any broker serves this request
		}
		return out
	}
	for _, key := range topicConfigKeys(found.Topic) {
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
				Name: info.synonym, Value: new(c.defaultTopicConfig(key)), Source: kmsg.ConfigSourceDefaultConfig,
			})
		}
		if r.IncludeDocumentation {
			d.Documentation = new(cmp.Or(info.doc, noEffectDoc))
		}
		out.Configs = append(out.Configs, d)
	}
	return out
}
