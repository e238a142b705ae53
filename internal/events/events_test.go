package events

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/stretchr/testify/require"
)

var epoch = time.Unix(1_700_000_000, 0)

func at(seconds float64) time.Time { return epoch.Add(time.Duration(seconds * float64(time.Second))) }

func messages(list []Event) (out []string) {
	for _, e := range list {
		out = append(out, e.Message)
	}
	return out
}

func TestFlappingGroupEvictsOnlyItsOwnEvents(t *testing.T) {
	var l Log
	l.Record(Event{Time: at(0), Kind: KindNode, Node: "n3", Message: "down"})
	l.Record(Event{Time: at(1), Kind: KindRebalance, Group: "calm", Message: "calm"})
	for i := range 1000 {
		l.Record(Event{Time: at(float64(2 + i)), Kind: KindRebalance, Group: "flapping", Message: fmt.Sprint(i)})
	}
	got := messages(l.Events())
	require.Len(t, got, 2+maxPerSubject)
	require.Equal(t, []string{"down", "calm", "984"}, got[:3])

	for i := range 1000 {
		l.Record(Event{Kind: KindRebalance, Group: fmt.Sprint(i)})
	}
	require.Len(t, l.Events(), 1+maxPerKind)
	require.Equal(t, "down", l.Events()[0].Message, "many groups do not evict another kind")
}

func TestMessagesAreShortAndValid(t *testing.T) {
	var l Log
	l.Record(Event{Message: "\xff" + strings.Repeat("é", 5000)})
	message := l.Events()[0].Message
	require.True(t, utf8.ValidString(message))
	require.LessOrEqual(t, len(message), maxMessageBytes+len("..."))
}

func TestTimelineMergesRecordsOfOneFact(t *testing.T) {
	down := func(seconds float64) Event {
		return Event{Time: at(seconds), Key: "down", Message: Witnesses + " lost n3."}
	}
	moved := func(seconds float64, shard uint32) Event {
		return Event{Time: at(seconds), Key: "moved", Shards: []uint32{shard}, Message: ShardList + " moved."}
	}
	got := Timeline(map[string][]Event{
		"n1": {down(1), down(8), moved(20, 0), moved(21, 1), moved(22, 5), {Time: at(30), Message: "Alone."}},
		"n2": {down(0), moved(20, 0), {Time: at(30), Message: "Alone."}, down(60)},
	})
	require.Equal(t, []string{
		"Node n2 lost n3.", "Alone.", "Alone.", "Shards 0-1 and 5 moved.", "Node n1 lost n3.", "Nodes n1 and n2 lost n3.",
	}, messages(got))
	require.Equal(t, at(0), got[5].Time)
}

func elected(seconds float64, shard int, e Election) Event {
	out := Event{Time: at(seconds), Kind: KindElection, Election: &e}
	if shard != metadataGroup {
		out.Shards = []uint32{uint32(shard)}
	}
	return out
}

func TestTimelineDescribesElections(t *testing.T) {
	failover := func(leader string, leaderless time.Duration) Election {
		return Election{Term: 2, Leader: leader, Previous: "n3", Leaderless: leaderless}
	}
	got := Timeline(map[string][]Event{
		"n1": {
			elected(0, 0, Election{Term: 1, Leader: "n1"}),
			elected(10, 2, failover("n1", 400*time.Millisecond)),
			elected(10.2, 5, failover("n2", 600*time.Millisecond)),
			elected(10.3, metadataGroup, failover("n1", 500*time.Millisecond)),
			elected(60, 2, Election{Term: 3, Leader: "n3", Previous: "n1"}), // this replica missed the request for its vote
		},
		"n2": {elected(50, 2, failover("n1", 40*time.Second))}, // this replica was cut off
		"n3": {elected(60.1, 2, Election{Term: 3, Leader: "n3", Previous: "n1", Planned: true})},
	})
	require.Equal(t, []string{
		"Leadership moved in a planned transfer: node n3 took over shard 2 from node n1.",
		"The metadata group and shards 2 and 5 lost contact with their leader, node n3. After 0.6s without a leader, " +
			"node n1 now leads the metadata group and shard 2, and node n2 now leads shard 5.",
		"Leaders were elected at startup: node n1 now leads shard 0.",
	}, messages(got))
	require.Equal(t, []Severity{Info, Warning}, []Severity{got[0].Severity, got[1].Severity})
}

// The followers of n1 were killed and restarted, so they do not know who led before.
func TestLeaderThatLostItsQuorumIsNotBlamed(t *testing.T) {
	got := Timeline(map[string][]Event{
		"n1": {elected(40.1, 0, Election{Term: 2, Leader: "n2", Previous: "n1", Leaderless: 40 * time.Second})},
		"n2": {elected(40, 0, Election{Term: 2, Leader: "n2"})},
	})
	require.Equal(t, []string{"Node n1 stepped down as the leader of shard 0, because it lost contact with a majority of the replicas. " +
		"After 40s without a leader, node n2 now leads shard 0."}, messages(got))
	require.Empty(t, got[0].Node)
}

func TestTransferFromAnUnknownLeader(t *testing.T) {
	got := Timeline(map[string][]Event{"n1": {elected(0, 1, Election{Term: 2, Leader: "n1", Planned: true})}})
	require.Equal(t, []string{"Leadership moved in a planned transfer: node n1 took over shard 1."}, messages(got))
}

func TestEventsHaveNoMonotonicReading(t *testing.T) {
	var l Log
	l.Record(Event{})
	require.NotContains(t, l.Events()[0].Time.String(), "m=")
}

func TestElectionsOfManyShardsFitInOneLine(t *testing.T) {
	var log []Event
	for i := range 200 {
		log = append(log, elected(float64(i)/100, 3*i, Election{Term: 2, Leader: fmt.Sprint("n", i%20), Previous: "n99", Leaderless: time.Second}))
	}
	require.Equal(t, []string{"200 shards lost contact with their leader, node n99. After 1.0s without a leader, 20 nodes now lead 200 shards."},
		messages(Timeline(map[string][]Event{"n1": log})))
}

// BenchmarkTimeline combines the full logs of three nodes.
func BenchmarkTimeline(b *testing.B) {
	logs := make(map[string][]Event)
	for _, node := range []string{"n1", "n2", "n3"} {
		for i := range maxPerKind {
			logs[node] = append(logs[node],
				elected(float64(i/4*10), i%64, Election{Term: uint64(i), Leader: "n1", Previous: "n2"}),
				Event{Time: at(float64(i)), Kind: KindNode, Key: fmt.Sprint(i), Message: Witnesses + " saw it."},
				Event{Time: at(float64(i)), Kind: KindRebalance, Group: "g", Message: "It rebalanced."})
		}
	}
	b.ReportAllocs()
	for b.Loop() {
		Timeline(logs)
	}
}

func TestTrimsDisplaceOthersOnlyUpToAQuarter(t *testing.T) {
	timeline := func(trims, others int) []Event {
		return append(slices.Repeat([]Event{{Kind: KindTrim}}, trims), slices.Repeat([]Event{{Kind: KindChange}}, others)...)
	}
	require.Equal(t, timeline(99, 1), Newest(timeline(1000, 1), 100))
	require.Equal(t, timeline(25, 75), Newest(timeline(1000, 1000), 100))
	require.Equal(t, timeline(3, 97), Newest(timeline(3, 1000), 100))
	require.Equal(t, timeline(3, 4), Newest(timeline(3, 4), 100))
	require.Equal(t, timeline(1, 0), Newest(timeline(3, 4), 1))
}
