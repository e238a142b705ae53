package events

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestNoKindDisplacesAChange(t *testing.T) {
	for _, kind := range []Kind{KindRebalance, KindElection, KindClient, KindTransaction} {
		var l Log
		l.Record(Event{Kind: KindChange, Message: "deleted", Group: "g0", Resources: []Resource{{Type: "group", Name: "g0"}}})
		for i := range 10 * maxPerKind {
			l.Record(Event{Kind: kind, Group: fmt.Sprint("g", i%100), Key: fmt.Sprint(i)})
		}
		newest := Newest(Timeline(map[string][]Event{"n1": l.Events()}), 30)
		require.Len(t, newest, 30, kind)
		require.Equal(t, "deleted", newest[29].Message, kind)
	}
}

func TestRebalancesDisplaceOthersOnlyUpToAQuarter(t *testing.T) {
	timeline := func(rebalances, others int) []Event {
		return append(slices.Repeat([]Event{{Kind: KindRebalance}}, rebalances), slices.Repeat([]Event{{Kind: KindNode}}, others)...)
	}
	require.Equal(t, timeline(25, 75), Newest(timeline(1000, 1000), 100))
	require.Equal(t, timeline(100, 0), Newest(timeline(1000, 0), 100))
}

func TestFilter(t *testing.T) {
	e := &Event{Kind: KindChange, Severity: Warning, Message: "User Zoë made a change: delete topic orders."}
	for _, f := range []Filter{{}, {Kind: KindChange}, {Severity: Info}, {Severity: Warning}, {Search: " orders  ZOË delete"}} {
		require.True(t, f.Match(e), f)
	}
	for _, f := range []Filter{{Kind: KindTrim}, {Severity: Error}, {Search: "delete payments"}} {
		require.False(t, f.Match(e), f)
	}
}
