package fsm

import (
	"fmt"
	"maps"
	"testing"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

func TestConfigRowsAreComplete(t *testing.T) {
	require.Len(t, kafkaConfigs, len(topicConfigs), "a key appears twice")
	for _, c := range topicConfigs {
		require.NotZero(t, c.Type, c.Key)
		if c.Default != "" {
			require.NoError(t, ValidateConfig(map[string]string{c.Key: c.Default}))
		}
	}
}

// withTable applies a log and restores the resulting snapshot, as a binary with the given config table would.
func withTable(t *testing.T, table map[string]TopicConfig, log []*metav1.Command) *View {
	t.Helper()
	configs, kafkaConfigs = table, table
	defer func() { configs, kafkaConfigs = indexConfigs() }()
	m := newMachine(t)
	for _, c := range log {
		m.apply(c)
	}
	return restoreView(t, snapshotOf(t, m.state.View()))
}

// The same log is applied by an older and a newer binary with different config tables, as in a rolling upgrade. If one
// accepted a topic that the other rejected, all later partition ids would differ.
func TestApplyIgnoresConfigTable(t *testing.T) {
	newer := maps.Clone(configs)
	newer["later.ms"] = TopicConfig{values: between(0, 10)}
	newer[ConfigMaxMessageBytes] = TopicConfig{values: between(1, 1<<40)}
	alter := func(name string, set map[string]string, unset ...string) *metav1.Command {
		return &metav1.Command{Command: &metav1.Command_AlterTopic{AlterTopic: &metav1.AlterTopic{Name: name, SetConfig: set, UnsetConfig: unset}}}
	}
	for _, level := range []uint32{4, 5} {
		t.Run(fmt.Sprintf("level %d", level), func(t *testing.T) {
			log := []*metav1.Command{
				initCluster(2), setLevel(level),
				createTopic(1, "new-key", 1, map[string]string{"later.ms": "5"}),
				createTopic(2, "new-bound", 2, map[string]string{ConfigMaxMessageBytes: "1000000000"}),
				createTopic(3, "plain", 3, map[string]string{ConfigRetentionMs: "5"}),
				alter("plain", map[string]string{"later.ms": "7"}), alter("plain", nil, "later.ms"),
				alter("plain", map[string]string{ConfigMaxMessageBytes: "1000000000"}), createTopic(4, "last", 1, nil),
			}
			before, after := withTable(t, configs, log), withTable(t, newer, log)
			require.Equal(t, dump(before), dump(after))
			require.Equal(t, snapshotOf(t, before), snapshotOf(t, after))
		})
	}
}

// At level 4, Apply validates configs in the same way as releases that support only level 4. From level 5 on, it
// accepts every well-formed config.
func TestConfigsByFeatureLevel(t *testing.T) {
	many := make(map[string]string)
	for i := range maxConfigs + 1 {
		many[fmt.Sprint("key-", i)] = ""
	}
	for _, c := range []struct {
		config   map[string]string
		at4, at5 bool
	}{
		{map[string]string{"retention.ms": "1", "retention.bytes": "-1", "max.message.bytes": "67108864"}, true, true},
		{map[string]string{"max.message.bytes": "67108865"}, false, true},
		{map[string]string{"retention.ms": "0"}, false, true},
		{map[string]string{"cleanup.policy": "compact"}, false, true},
		{map[string]string{"": "1"}, false, false},
		{map[string]string{"a b": "1"}, false, false},
		{map[string]string{"long": string(make([]byte, maxStringBytes+1))}, false, false},
		{many, false, false},
	} {
		for level, want := range map[uint32]bool{4: c.at4, 5: c.at5} {
			m := newMachine(t, initCluster(1), setLevel(level))
			require.Equal(t, want, m.apply(createTopic(1, "t", 1, c.config)).GetRejection() == nil, "level %d: %.80v", level, c.config)
		}
	}
}
