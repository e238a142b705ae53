package groupconfig

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm"
)

func entryOf(config map[string]string, name string) Entry {
	all := Describe(config)
	return all[slices.IndexFunc(all, func(e Entry) bool { return e.Name == name })]
}

func TestInvalidValuesAreRejectedAndCountAsTheDefault(t *testing.T) {
	for name, invalid := range map[string][]string{
		LockDurationMs:              {"999", "2147483648", "30s", ""},
		DeliveryLimit:               {"0", "2147483648"},
		MaxLocks:                    {"99"},
		ShareSessionTimeoutMs:       {"0"},
		ShareHeartbeatIntervalMs:    {"0"},
		ConsumerSessionTimeoutMs:    {"999", "1800001"},
		ConsumerHeartbeatIntervalMs: {"99", "1800001"},
		BackoffMs:                   {"-1", "2147483648"},
		Ordering:                    {"partition"},
		RenewEnable:                 {"yes", "1"},
		IsolationLevel:              {"READ_COMMITTED"},
	} {
		for _, value := range invalid {
			_, err := Parse(name, value)
			require.ErrorContains(t, err, name, value)
			require.Equal(t, ShareOf(nil), ShareOf(map[string]string{name: value}))
		}
	}
}

// These are the extremes that the releases have stored for each config. Never remove one.
func TestReleasedValuesStayValid(t *testing.T) {
	const largest = "2147483647"
	text := []string{"", "a b", "__x", "é", strings.Repeat("x", 300)}
	released := map[string][]string{
		ConsumerSessionTimeoutMs: {"1000", "1800000"}, ConsumerHeartbeatIntervalMs: {"100", "44999"},
		LockDurationMs: {"1000", largest}, DeliveryLimit: {"1", largest}, MaxLocks: {"100", largest},
		ShareSessionTimeoutMs: {"1", largest}, ShareHeartbeatIntervalMs: {"1", "45000", largest},
		BackoffMs: {"0", largest}, BackoffMaxMs: {"0", largest}, MaxUnsettled: {"100", "1000000"},
		AutoOffsetReset: text, DeadLetterTopic: text,
		IsolationLevel: {"read_committed", "read_uncommitted"}, Assignor: {"simple", "all"}, Ordering: {"none", "key"},
		RenewEnable: {"true", "false"}, DeadLetterCopy: {"true", "false"}, DelayEnable: {"true", "false"},
		DeadLetterEnable: {"true", "false"}, DeadLetterRetain: {"true", "false"}, BacklogRetain: {"true", "false"},

		"consumer.assignment.interval.ms":    {"0", largest},
		"share.assignment.interval.ms":       {"0", largest},
		"streams.assignment.interval.ms":     {"0", largest},
		"streams.assignor.name":              text,
		"streams.heartbeat.interval.ms":      {"1", largest},
		"streams.initial.rebalance.delay.ms": {"0", largest},
		"streams.num.standby.replicas":       {"0", largest},
		"streams.rack.aware.assignment.tags": text,
		"streams.session.timeout.ms":         {"1", largest},
	}
	require.Len(t, released, len(definitions), "every config needs a row")
	for name, values := range released {
		for _, value := range values {
			change, err := ParseChange(fsm.GroupConfigChange{Set: map[string]string{name: value}})
			require.NoError(t, err)
			require.NoError(t, Check(change.Set, change.Set, nil))
			require.Equal(t, entryOf(change.Set, name).Note == "", Check(nil, change.Set, nil) == nil, "%s=%s", name, value)
			require.Equal(t, value, entryOf(change.Set, name).Value, name)
		}
	}
}

func TestUnusableValuesAreReplacedAndExplained(t *testing.T) {
	for name, usableOf := range map[string]map[string]string{
		LockDurationMs:           {"3600001": "3600000", "7200000": "3600000"},
		DeliveryLimit:            {"1001": "1000"},
		MaxLocks:                 {"200000": "100000"},
		ShareSessionTimeoutMs:    {"999": "1000", "1800001": "1800000"},
		ShareHeartbeatIntervalMs: {"99": "100"},
		AutoOffsetReset: {
			"": "latest", "none": "latest", "EARLIEST": "earliest", " Latest": "latest", "BY_DURATION:PT1H": "by_duration:pt1h", //nolint:gocritic // The space is the input.
			"by_duration": "latest", "by_duration:P": "latest",
			"by_duration:P1DT": "latest", "by_duration:-PT1H": "latest", "by_duration:P1M": "latest",
		},
	} {
		for stored, usable := range usableOf {
			config, equivalent := map[string]string{name: stored}, map[string]string{name: usable}
			require.Equal(t, ShareOf(equivalent), ShareOf(config))
			require.Equal(t, StartOf(equivalent), StartOf(config))
			e := entryOf(config, name)
			require.Equal(t, usable, e.Usable)
			require.Regexp(t, fmt.Sprintf(`^The value %q cannot take effect \(.+\), so %s applies`, stored, usable), e.Note)
			require.Empty(t, entryOf(equivalent, name).Note)
			require.ErrorContains(t, Check(equivalent, config, nil), name)
			require.NoError(t, Check(config, equivalent, nil))
		}
	}
}

func TestUnusableDeadLetterTopicIsKeptAndExplained(t *testing.T) {
	for _, name := range []string{"__dead", "a b"} {
		config := map[string]string{DeadLetterTopic: name}
		require.Equal(t, name, ShareOf(config).DeadLetterTopic)
		require.Contains(t, entryOf(config, DeadLetterTopic).Note, "so dead records wait")
	}
}

func TestConfigsThatLimitEachOtherAreExplained(t *testing.T) {
	config := map[string]string{ShareSessionTimeoutMs: "6000", ShareHeartbeatIntervalMs: "2000000", BackoffMs: "50", BackoffMaxMs: "20"}
	require.Equal(t, 3*time.Second, ShareOf(config).Heartbeat)
	require.Contains(t, entryOf(config, ShareHeartbeatIntervalMs).Note, "half of share.session.timeout.ms), so 3000 applies")
	require.Contains(t, entryOf(config, BackoffMaxMs).Note, "at least share.retry.backoff.ms), so 50 applies")
}

func TestChangeMustNotMakeAnotherConfigUnusable(t *testing.T) {
	before := map[string]string{BackoffMaxMs: "20"}
	require.ErrorContains(t, Check(before, map[string]string{BackoffMaxMs: "20", BackoffMs: "21"}, nil), "must be at least "+BackoffMs)
	require.NoError(t, Check(before, map[string]string{BackoffMaxMs: "20", BackoffMs: "20"}, nil))
}

func TestQueueMustNotConsumeItsDeadLetters(t *testing.T) {
	config := map[string]string{DeadLetterTopic: "dead"}
	require.NoError(t, Check(nil, config, []*fsm.Topic{{Name: "jobs"}}))
	require.ErrorContains(t, Check(nil, config, []*fsm.Topic{{Name: "jobs"}, {Name: "dead"}}), "own dead letters")
}

func TestStoredTimeoutsDoNotBlockOtherChanges(t *testing.T) {
	stored := map[string]string{ConsumerHeartbeatIntervalMs: "60000"}
	require.ErrorContains(t, Check(nil, stored, nil), "must be less than")
	require.NoError(t, Check(stored, map[string]string{ConsumerHeartbeatIntervalMs: "60000", DeliveryLimit: "9"}, nil))
}

func TestRandomDurationsAreParsed(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 2))
	for range 1000 {
		ms := rnd.Int64N(1e10)
		text := fmt.Sprintf("by_duration:P%dDT%dh%dM%d.%03dS", ms/86_400_000, ms/3_600_000%24, ms/60_000%60, ms/1000%60, ms%1000)
		require.Equal(t, ms, StartOf(map[string]string{AutoOffsetReset: text}).Age.Round(time.Millisecond).Milliseconds(), text)
	}
}

func FuzzParseStart(f *testing.F) {
	f.Add("by_duration:PT1,5S")
	f.Add("by_duration:P99999999999999999999D")
	f.Fuzz(func(t *testing.T, value string) {
		start, _ := parseStart(value)
		require.GreaterOrEqual(t, start.Age, time.Duration(0))
		require.LessOrEqual(t, start.Age, maxAge)
	})
}

func TestOnlyExtensionsIgnoreLetterCase(t *testing.T) {
	stored, err := Parse(Ordering, "Key")
	require.NoError(t, err)
	require.Equal(t, "key", stored)
	_, err = Parse(IsolationLevel, "READ_COMMITTED")
	require.Error(t, err)
}
