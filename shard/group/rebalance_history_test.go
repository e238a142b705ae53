package group

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf8"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/events"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/shard/group/classic"
)

// rebalanceLines describes the rebalances of the group "g", newest first.
func rebalanceLines(c *Coordinator) (lines []string) {
	for _, r := range c.Rebalances("g") {
		lines = append(lines, fmt.Sprintf("epoch %d, %d members, ended %t: %s", r.Epoch, r.Members, !r.Ended.IsZero(), r.Cause))
	}
	return lines
}

func TestHistoryOfConsumerGroup(t *testing.T) {
	f, log := newKafkaFixture(t, fsm.FeatureLevel), &events.Log{}
	f.RecordEvents(log)
	f.createTopic("t", 2)
	f.send(ConsumerHeartbeat{MemberID: "a", ClientID: "app-1", Names: []string{"t", "u"}})
	f.send(ConsumerHeartbeat{MemberID: "b", ClientID: "app-2", Names: []string{"t", "u"}})
	require.Equal(t, "epoch 2, 2 members, ended false: Member app-2 joined.", rebalanceLines(f.Coordinator)[0])
	f.leave("b")
	f.send(ConsumerHeartbeat{MemberID: "a", ClientID: "app-1", Epoch: f.member("a").Epoch})
	f.createTopic("u", 1)
	f.poll("a")
	require.Equal(t, []string{
		"epoch 4, 1 members, ended true: A subscribed topic was created, deleted or extended.",
		"epoch 3, 1 members, ended true: Member app-2 left.",
		"epoch 2, 2 members, ended true: Member app-2 joined.",
		"epoch 1, 1 members, ended true: Member app-1 joined.",
	}, rebalanceLines(f.Coordinator))
	require.Len(t, log.Events(), 3, "epoch 2 did not complete")
	require.Equal(t, "Group g rebalanced and now has 1 member. Member app-2 left.", log.Events()[1].Message)

	f.leave("a")
	must(t)(f.RunGroup(t.Context(), Command{Group: "g", Delete: &Delete{}}))
	require.Empty(t, f.Rebalances("g"))
}

func TestHistoryOfClassicGroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newKafkaFixture(t, fsm.FeatureLevel)
		joined := make(chan classic.JoinResult)
		go func() {
			result, _ := f.JoinClassic(t.Context(), &classic.Join{
				Group: "g", ClientID: "app", SessionTimeoutMs: 6000, RebalanceTimeoutMs: 6000, ProtocolType: "consumer", Protocols: []classic.Protocol{{Name: "range"}},
			})
			joined <- result
		}()
		tickAfter := func(d time.Duration) {
			require.NoError(t, pause.For(t.Context(), d))
			f.Classic().Tick(t.Context())
		}
		tickAfter(time.Second)
		result := <-joined
		require.Equal(t, []string{"epoch 1, 1 members, ended false: Member app joined."}, rebalanceLines(f.Coordinator))
		_, err := f.Classic().Sync(t.Context(), "g", classic.MemberRef{MemberID: result.MemberID, Generation: result.Generation}, nil)
		require.NoError(t, err)
		summaries, err := f.Summaries()
		require.NoError(t, err)
		require.Equal(t, []Summary{{Name: "g", Protocol: ProtocolClassic, Members: 1}}, summaries)

		tickAfter(7 * time.Second)
		require.Equal(t, []string{
			"epoch 2, 0 members, ended true: Member app sent no heartbeat within its session timeout of 6s.",
			"epoch 1, 1 members, ended true: Member app joined.",
		}, rebalanceLines(f.Coordinator))
		first := f.Rebalances("g")[1]
		require.Equal(t, time.Second, first.Ended.Sub(first.Started))
	})
}

func TestHistoryOrdersConcurrentJoins(t *testing.T) {
	var h rebalanceHistory
	require.True(t, h.start("g", newRebalance(3, 3, Spec{}, causeJoined)))
	require.False(t, h.start("g", newRebalance(2, 2, Spec{}, causeJoined)))
	ended, ok := h.end("g", nil)
	require.True(t, ok)
	require.EqualValues(t, 3, ended.Epoch)
}

func TestHistoryIsBounded(t *testing.T) {
	var h rebalanceHistory
	huge := Spec{MemberID: strings.Repeat("€", 10_000), ClientID: "\xff" + strings.Repeat("€", 10_000)}
	for i := range maxHistoryGroups + 1 {
		r := newRebalance(1, 1, huge, causeJoined)
		r.Started = time.UnixMilli(int64(i))
		h.start(fmt.Sprint(i), r)
	}
	for epoch := range int32(3 * maxRebalances) {
		h.start("7", newRebalance(epoch+2, 1, huge, causeJoined))
	}
	require.Len(t, h.groups, maxHistoryGroups)
	require.NotContains(t, h.groups, "0")
	require.Len(t, h.groups["7"], maxRebalances)
	last := h.groups["7"][maxRebalances-1]
	require.EqualValues(t, 3*maxRebalances+1, last.Epoch)
	require.Less(t, len(last.Cause+last.MemberID), 256)
	require.True(t, utf8.ValidString(last.Cause) && utf8.ValidString(last.MemberID))
}

func TestHistoryOmitsClientReason(t *testing.T) {
	f, log := newKafkaFixture(t, fsm.FeatureLevel), &events.Log{}
	f.RecordEvents(log)
	f.createTopic("t", 1)
	f.send(ConsumerHeartbeat{MemberID: "a", ClientID: "app", Names: []string{"t"}})
	require.NoError(t, f.LeaveConsumer(t.Context(), "g", classic.MemberRef{MemberID: "a", Reason: "added topic payroll"}, false))
	require.Contains(t, f.output.String(), "payroll")
	require.NotContains(t, fmt.Sprint(f.Rebalances("g"), log.Events()), "payroll")
}
