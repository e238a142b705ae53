package fsm

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
)

// ConfigType is the type of a topic config's value, as Kafka reports it.
type ConfigType int

// The types of topic configs.
const (
	BoolConfig ConfigType = iota + 1
	DoubleConfig
	IntConfig
	ListConfig
	LongConfig
	StringConfig
)

// configParser converts a value to its stored form. If the value is invalid, expected describes the valid ones.
type configParser func(value string) (stored, expected string)

// parse is the configParser for the gRPC and HTTP APIs.
func (c TopicConfig) parse(value string) (stored, expected string) {
	if c.values != nil {
		return c.values(value)
	}
	switch c.Type {
	case IntConfig, LongConfig:
		if _, err := strconv.ParseInt(value, 10, 64); err != nil {
			return "", "an integer"
		}
	case DoubleConfig:
		if _, err := strconv.ParseFloat(value, 64); err != nil {
			return "", "a number"
		}
	case BoolConfig:
		if _, err := strconv.ParseBool(value); err != nil {
			return parseBoolean(value)
		}
	case ListConfig, StringConfig:
	}
	return value, ""
}

// parseKafka is the configParser for the trimmed values of Kafka clients.
func (c TopicConfig) parseKafka(value string) (stored, expected string) {
	switch {
	case c.kafkaValues != nil:
		return c.kafkaValues(value)
	case c.values != nil:
		return c.values(value)
	case c.Type == IntConfig, c.Type == LongConfig:
		return anyInteger(value)
	case c.Type == DoubleConfig:
		return parseDouble(value)
	case c.Type == BoolConfig:
		return parseBoolean(value)
	case c.Type == ListConfig:
		return parseList(value)
	default:
		return parseText(value)
	}
}

// between accepts the integers from lowest to highest. Apply uses it for level4Configs, so it must not change.
func between(lowest, highest int64) configParser {
	return func(value string) (stored, expected string) {
		if n, err := strconv.ParseInt(value, 10, 64); err != nil || n < lowest || n > highest {
			return "", fmt.Sprintf("an integer from %d to %d", lowest, highest)
		}
		return value, ""
	}
}

// positiveOrUnlimited accepts the positive integers and -1. Apply uses it for level4Configs, so it must not change.
func positiveOrUnlimited(value string) (stored, expected string) {
	if n, err := strconv.ParseInt(value, 10, 64); err != nil || n < 1 && n != Unlimited {
		return "", fmt.Sprintf("an integer from 1 to %d, or -1 for no limit", math.MaxInt64)
	}
	return value, ""
}

func parseRatio(value string) (stored, expected string) {
	if ratio, err := strconv.ParseFloat(value, 64); err == nil && ratio >= 0 && ratio <= 1 {
		return value, ""
	}
	return "", "a number from 0 to 1"
}

// parseLenientBoolean also accepts 1, t, 0 and f, as releases did before a config had an effect.
func parseLenientBoolean(value string) (stored, expected string) {
	stored, expected = parseBoolean(value)
	if _, err := strconv.ParseBool(value); expected != "" && err == nil {
		return value, ""
	}
	return stored, expected
}

// isTrue interprets a value that parseLenientBoolean has accepted.
func isTrue(value string) bool {
	value = strings.TrimSpace(value)
	return value == "1" || strings.EqualFold(value, "t") || strings.EqualFold(value, "true")
}

func oneOf(choices ...string) configParser {
	return func(value string) (stored, expected string) {
		if !slices.Contains(choices, value) {
			return "", strings.Join(choices, " or ")
		}
		return value, ""
	}
}
