package groupconfig

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm"
)

func TestInvalidValuesAreRejectedAndCountAsTheDefault(t *testing.T) {
	for name, invalid := range map[string][]string{
		LockDurationMs:  {"999", "3600001", "30s", ""},
		DeliveryLimit:   {"0", "1001"},
		BackoffMs:       {"-1", "2147483648"},
		Ordering:        {"partition"},
		RenewEnable:     {"yes"},
		DeadLetterTopic: {"__dead", "a b"},
		AutoOffsetReset: {"none", "by_duration", "by_duration:P", "by_duration:P1DT", "by_duration:-PT1H", "by_duration:P1M"},
	} {
		for _, value := range invalid {
			_, err := Parse(name, value)
			require.ErrorContains(t, err, name, value)
			require.Equal(t, ShareOf(nil), ShareOf(map[string]string{name: value}))
			require.Equal(t, Start{Latest: true}, StartOf(map[string]string{name: value}))
		}
	}
}

func TestQueueMustNotConsumeItsDeadLetters(t *testing.T) {
	config := map[string]string{DeadLetterTopic: "dead"}
	require.NoError(t, Check(nil, config, []*fsm.Topic{{Name: "jobs"}}))
	require.ErrorContains(t, Check(nil, config, []*fsm.Topic{{Name: "jobs"}, {Name: "dead"}}), "own dead letters")
}

func TestStoredTimeoutsDoNotBlockOtherChanges(t *testing.T) {
	stored := map[string]string{ShareHeartbeatIntervalMs: "60000"}
	require.ErrorContains(t, Check(nil, stored, nil), "must be less than")
	require.NoError(t, Check(stored, map[string]string{ShareHeartbeatIntervalMs: "60000", ConsumerSessionTimeoutMs: "9000"}, nil))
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
