package fsm

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/prototext"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

func textCommand(t *testing.T, format string, args ...any) *metav1.Command {
	t.Helper()
	cmd := &metav1.Command{}
	require.NoError(t, prototext.Unmarshal(fmt.Appendf(nil, format, args...), cmd))
	return cmd
}

// newFiveNodes returns a cluster with the nodes n1 to n5, three shards, and a topic whose only partition is in shard 1.
func newFiveNodes(t *testing.T, level uint32) *machine {
	t.Helper()
	m := newMachine(t, textCommand(t, `init_cluster {cluster_id: "C" cluster_name: "c" shards: 3 scaling {balance: BALANCE_MODE_ON}}`))
	for i := 1; i <= 5; i++ {
		m.mustApply(textCommand(t, `register_node {node_id: "n%d" incarnation: "i" metadata_replica_id: "n%d/m" raft_addr: "h:1" feature_level: %d}`, i, i, level))
	}
	m.mustApply(m.state.View().FeatureLevelCommand(level))
	m.mustApply(NewCommand(&metav1.CreateTopic{Name: "t", Uuid: []byte{1, 15: 0}, Partitions: 1, TimeMs: 1}))
	return m
}

// In each case, the last command was safe when its proposer checked it, but the others were applied first.
func TestApplyRejectsTheSecondOfTwoConflictingRequests(t *testing.T) {
	node := func(id, state string) string {
		return fmt.Sprintf(`set_node_state {node_id: %q state: NODE_STATE_%s}`, id, state)
	}
	alter := func(format, value string) string {
		return fmt.Sprintf(format, fmt.Sprintf(`set_config {key: "k" value: %q} config_checksum: %d`, value, ConfigChecksum(nil)))
	}
	const (
		topic  = `alter_topic {name: "t" %s}`
		group  = `alter_group_config {group: "g" %s}`
		shrink = `set_scaling {shrink_to: "n2"}`
		move   = `start_move {token: 1 from_shard: 1 to_shard: 2 partition_ids: 1 cause: MOVE_CAUSE_BALANCER}`
	)
	for name, c := range map[string]struct {
		commands []string
		want     string
	}{
		"decommissions":          {[]string{node("n1", "DECOMMISSIONING"), node("n2", "DECOMMISSIONING"), node("n3", "DECOMMISSIONING")}, "3 are needed"},
		"drains":                 {[]string{node("n1", "DECOMMISSIONING"), node("n2", "DRAINING"), node("n3", "DRAINING")}, "3 are needed"},
		"a node is down":         {[]string{node("n1", "DRAINING"), node("n2", `DRAINING down_nodes: "n5"`)}, "2 other active nodes are alive"},
		"decommission and drain": {[]string{node("n1", "DECOMMISSIONING"), node("n1", "DRAINING")}, "it is being decommissioned"},
		"shrink and drain":       {[]string{shrink, node("n2", "DRAINING")}, "shrinking to node n2"},
		"drain and shrink":       {[]string{node("n2", "DRAINING"), shrink}, "is being drained"},
		"shrinks":                {[]string{shrink, `set_scaling {shrink_to: "n3"}`}, "already shrinking"},
		"shrink and undrain":     {[]string{shrink, node("n1", "DECOMMISSIONING for_shrink: true"), node("n1", "ACTIVE")}, "already removing it"},
		"an earlier shrink":      {[]string{shrink, node("n2", "DECOMMISSIONING for_shrink: true")}, "still needs it"},
		"shrink and shards":      {[]string{shrink, `set_scaling {shard_target: 40}`}, "shrinking to node n2"},
		"shards and shrink":      {[]string{`set_scaling {shard_target: 2}`, shrink}, "being added or retired"},
		"drain and shards":       {[]string{node("n1", "DRAINING"), `set_scaling {shard_target: 50}`}, "42 shards on 4 active nodes"},
		"topic configs":          {[]string{alter(topic, "a"), alter(topic, "b")}, "has changed the configs"},
		"group configs":          {[]string{alter(group, "a"), alter(group, "b")}, "has changed the configs"},
		"pin and move":           {[]string{`pin_partitions {partition_ids: 1 pinned: true}`, move}, "is pinned"},
		"balancer off and move":  {[]string{`set_scaling {balance: BALANCE_MODE_OFF}`, move}, "the balancer is not on"},
	} {
		t.Run(name, func(t *testing.T) {
			old, m := newFiveNodes(t, FeatureLevelMoves), newFiveNodes(t, FeatureLevelSafeguards)
			for i, text := range c.commands {
				cmd := textCommand(t, "%s", text)
				old.mustApply(cmd) // An entry of an older release must keep its result.
				if i == len(c.commands)-1 {
					require.Contains(t, m.apply(cmd).GetRejection().GetMessage(), c.want)
					break
				}
				m.mustApply(cmd)
				m.mustApply(cmd) // a retry
			}
		})
	}
}

func TestOnlyOneRequestCreatesAUser(t *testing.T) {
	m := newFiveNodes(t, FeatureLevelSafeguards)
	first := textCommand(t, `change_access {put_users {name: "ann" created_ms: 5 creation_id: 7}}`)
	m.mustApply(first)
	require.NoError(t, m.state.Restore(bytes.NewReader(snapshotOf(t, m.state.View()))))
	m.mustApply(first) // a retry
	second := m.apply(textCommand(t, `change_access {put_users {name: "ann" admin: true created_ms: 5 creation_id: 9}}`))
	require.Contains(t, second.GetRejection().GetMessage(), "already exists")
	require.False(t, m.state.View().Access().HasAdmin())
}
