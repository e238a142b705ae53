package clienttest

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc/codes"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

const (
	configStart         = "share.auto.offset.reset"
	configIsolation     = "share.isolation.level"
	configLockMs        = "share.record.lock.duration.ms"
	configDeliveryLimit = "share.delivery.count.limit"
	configRenew         = "share.renew.acknowledge.enable"
	configBackoffMs     = "share.retry.backoff.ms"
	configMaxBackoffMs  = "share.retry.backoff.max.ms"
	configDelays        = "share.delay.enable"
	configOrdering      = "share.ordering"
	configLetterTopic   = "errors.deadletterqueue.topic.name"
	configLetterCopy    = "errors.deadletterqueue.copy.record.enable"
	configLetterEnable  = "errors.deadletterqueue.enable"
	configLetterRetain  = "errors.deadletterqueue.retain.enable"
	configBacklogRetain = "share.backlog.retain.enable"
)

// queueConfigs has the default of each config, and either its only other value or its range.
var queueConfigs = map[string]struct {
	fallback, other string
	min, max        int64
}{
	configStart:         {fallback: "latest", other: "earliest"},
	configLockMs:        {fallback: "30000", min: 1000, max: 3_600_000},
	configDeliveryLimit: {fallback: "5", min: 1, max: 1000},
	configRenew:         {fallback: "true", other: "false"},
	configBackoffMs:     {fallback: "0", max: math.MaxInt32},
	configMaxBackoffMs:  {fallback: "900000", max: math.MaxInt32},
	configDelays:        {fallback: "false", other: "true"},
	configOrdering:      {fallback: "none", other: "key"},
	configLetterTopic:   {},
	configLetterCopy:    {fallback: "false", other: "true"},
	configLetterEnable:  {fallback: "true", other: "false"},

	// These configs have no effect here.
	configIsolation:                         {fallback: "read_uncommitted", other: "read_committed"},
	configLetterRetain:                      {fallback: "false", other: "true"},
	configBacklogRetain:                     {fallback: "false", other: "true"},
	"share.assignor":                        {fallback: "simple", other: "all"},
	"share.partition.max.record.locks":      {fallback: "2000", min: 100, max: 100_000},
	"share.partition.max.unsettled.records": {fallback: "250000", min: 100, max: 1_000_000},
	"share.session.timeout.ms":              {fallback: "45000", min: 1000, max: 1_800_000},
	"share.heartbeat.interval.ms":           {fallback: "5000", min: 100, max: 1_800_000},
}

// queueConfig holds the configs that a queue sets.
type queueConfig map[string]string

func (c queueConfig) text(name string) string {
	if value, isSet := c[name]; isSet {
		return value
	}
	return queueConfigs[name].fallback
}

func (c queueConfig) number(name string) int64 {
	n, _ := strconv.ParseInt(c.text(name), 10, 64) // The value has been validated.
	return n
}

// letterTopic returns the name of the topic that gets the dead letters of a topic's records, or "" if they are dropped.
func (c queueConfig) letterTopic(topic string) string {
	if named := c.text(configLetterTopic); named != "" || c.text(configLetterEnable) == "false" {
		return named
	}
	return letterPrefix + topic
}

func (c queueConfig) lockDuration() time.Duration {
	return time.Duration(c.number(configLockMs)) * time.Millisecond
}

// backoff returns the wait after the given number of deliveries.
func (c queueConfig) backoff(deliveries int32) time.Duration {
	first := c.number(configBackoffMs)
	return time.Duration(min(first<<min(deliveries-1, 31), max(first, c.number(configMaxBackoffMs)))) * time.Millisecond
}

func (c queueConfig) validate() error {
	for name, value := range c {
		d, known := queueConfigs[name]
		switch n, err := strconv.ParseInt(value, 10, 32); {
		case !known:
			return invalidField("config", "unknown queue config %q", name)
		case name == configStart && strings.HasPrefix(value, "by_duration:"):
			return invalidField("config", "invalid %s %q: clienttest cannot start a queue by_duration", name, value)
		case d.other != "" && !slices.Contains([]string{d.fallback, d.other}, value):
			return invalidField("config", "invalid %s %q: must be %s or %s", name, value, d.fallback, d.other)
		case d.max > 0 && (err != nil || n < d.min || n > d.max):
			return invalidField("config", "invalid %s %q: must be an integer from %d to %d", name, value, d.min, d.max)
		case name == configMaxBackoffMs && n < c.number(configBackoffMs):
			return invalidField("config", "invalid %s %q: must be at least %s", name, value, configBackoffMs)
		}
	}
	return nil
}

func invalidField(field, format string, args ...any) error {
	return Error(codes.InvalidArgument, streamhousev1.ErrorReason_ERROR_REASON_INVALID_FIELD, field+": "+fmt.Sprintf(format, args...),
		map[string]string{"field": field})
}
