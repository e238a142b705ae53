package fsm

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// maxListBytes limits the length of a throttled replicas list at FeatureLevelKafkaRules and above. It is the length of
// the longest value that Kafka stores.
const maxListBytes = math.MaxInt16

var anyInteger = integerIn(math.MinInt64, math.MaxInt64)

// ParseKafkaConfig validates a topic config from a Kafka client and returns the value to store. It accepts Kafka's
// syntax, and also the values that NormalizeConfig and ValidateConfig accept, such as 7d. The stored value has no
// surrounding whitespace, so that earlier releases read it correctly.
func ParseKafkaConfig(key, value string) (string, error) {
	c, known := kafkaConfigs[key]
	if !known {
		return "", fmt.Errorf("unknown topic config %s", quoteShort(key))
	}
	stored, expected := c.parseKafka(trimKafka(value))
	if expected != "" {
		stored = NormalizeConfig(map[string]string{key: value})[key]
		if err := checkConfigValue(configs, key, stored); err != nil || !utf8.ValidString(stored) {
			return "", fmt.Errorf("%s: got %s; must be %s", key, quoteShort(value), expected)
		}
	}
	if limit := configBytesLimit(FeatureLevelKafkaRules, key); len(stored) > limit {
		return "", fmt.Errorf("%s: the value is %d bytes long, but the limit is %d", key, len(stored), limit)
	}
	return stored, nil
}

// trimKafka removes spaces and control characters from both ends, as Java's String.trim does.
func trimKafka(s string) string { return strings.TrimFunc(s, func(r rune) bool { return r <= ' ' }) }

// SplitConfigList returns the distinct, trimmed items of a comma-separated config. An empty value has no items.
func SplitConfigList(value string) []string {
	if trimKafka(value) == "" {
		return nil
	}
	var items []string
	seen := make(map[string]bool)
	for item := range strings.SplitSeq(value, ",") {
		if item = trimKafka(item); !seen[item] {
			seen[item] = true
			items = append(items, item)
		}
	}
	return items
}

// integerIn is like between, but stores an integer without a plus sign or leading zeros.
func integerIn(lowest, highest int64) configParser {
	return func(value string) (stored, expected string) {
		n, err := strconv.ParseInt(value, 10, 64)
		switch {
		case err == nil && n >= lowest && n <= highest:
			return strconv.FormatInt(n, 10), ""
		case lowest == math.MinInt64:
			return "", "a 64-bit integer"
		default:
			return "", fmt.Sprintf("an integer from %d to %d", lowest, highest)
		}
	}
}

func parseDouble(value string) (stored, expected string) {
	if _, err := strconv.ParseFloat(value, 64); err == nil {
		return value, ""
	}
	if last := len(value) - 1; last > 0 && strings.ContainsRune("dDfF", rune(value[last])) { // Java allows a type suffix.
		if _, err := strconv.ParseFloat(value[:last], 64); err == nil {
			return value[:last], ""
		}
	}
	return "", "a number"
}

func parseBoolean(value string) (stored, expected string) {
	if value = strings.ToLower(value); value == "true" || value == "false" {
		return value, ""
	}
	return "", "true or false"
}

func parseText(value string) (stored, expected string) {
	if !utf8.ValidString(value) {
		return "", "valid UTF-8"
	}
	return value, ""
}

func parseList(value string) (stored, expected string) {
	return parseText(strings.Join(SplitConfigList(value), ","))
}

func parseCleanupPolicy(value string) (stored, expected string) {
	items := SplitConfigList(value)
	if slices.ContainsFunc(items, func(item string) bool { return item != "compact" && item != "delete" }) {
		return "", "a list that contains only compact, delete or both"
	}
	return strings.Join(items, ","), ""
}

// ConfigValueLevel returns the feature level that a stored config value requires. Releases below FeatureLevelKafkaRules
// use the default in place of a value that is outside their range. If the default would behave differently, the value
// is allowed only after all nodes are upgraded.
func ConfigValueLevel(key, value string) uint32 {
	switch {
	case enablesValidation(key, value): // an older node would accept every record
		return FeatureLevelSchemas
	case key == ConfigDeletionProtection && value == "true": // an older node would apply the deletion
		return FeatureLevelUndelete
	case key == ConfigConditionalAppend && value == "true": // an older leader would ignore the header
		return FeatureLevelTransactions
	case value == "0" && (key == ConfigRetentionMs || key == ConfigRetentionBytes || key == ConfigMaxMessageBytes),
		value == "" && key == ConfigCleanupPolicy,
		key == configTimestampDifference,
		len(value) > maxStringBytes:
		return FeatureLevelKafkaRules
	default:
		return ConfigLevel(key)
	}
}

// configBytesLimit returns the maximum length of a value that Apply accepts for a key.
func configBytesLimit(level uint32, key string) int {
	if level >= FeatureLevelKafkaRules && (key == "leader.replication.throttled.replicas" || key == "follower.replication.throttled.replicas") {
		return maxListBytes
	}
	return maxStringBytes
}
