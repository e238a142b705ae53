package mirror

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/mirror/source"
)

// retentionConfigs decide when records are deleted. Our default must never stand in for the source's value.
var retentionConfigs = []string{fsm.ConfigCleanupPolicy, fsm.ConfigRetentionMs}

// translateConfigs returns the configs that make a topic behave here as it does at the source. It omits the source's
// defaults if they equal ours or have no effect here, and adds a notice for each other config that it cannot copy.
func translateConfigs(topic string, theirs source.Config, n *source.Notices) (map[string]string, error) {
	if theirs.Err != nil {
		return nil, theirs.Err
	}
	ours := make(map[string]string)
	for _, key := range slices.Sorted(maps.Keys(theirs.Values)) {
		value := theirs.Values[key]
		if !theirs.Explicit[key] && isNeedlessDefault(key, value) || strings.HasSuffix(key, ".throttled.replicas") { // Those name the source's brokers.
			continue
		}
		switch stored, err := fsm.ParseKafkaConfig(key, value); {
		case err == nil:
			ours[key] = stored
		case slices.Contains(retentionConfigs, key):
			return nil, source.Errorf("copy the configs of topic %s: %w", topic, err)
		default:
			n.Degradedf(noticeConfig, topic, "not copied: %v", err)
		}
	}
	for _, key := range retentionConfigs {
		if _, reported := theirs.Values[key]; !reported {
			ours[fsm.ConfigRetentionMs] = strconv.Itoa(fsm.Unlimited)
			n.Degradedf(noticeConfig, topic, "the source does not report %s, so %s is unlimited here", key, fsm.ConfigRetentionMs)
			break
		}
	}
	return ours, nil
}

func isNeedlessDefault(key, value string) bool {
	// A config without a default of its own, such as message.timestamp.difference.max.ms, sets no limit unless it is given.
	return !fsm.ConfigHasEffect(key) || value == cmp.Or(fsm.ConfigDefault(key), strconv.FormatInt(math.MaxInt64, 10))
}
