package changes

import (
	"fmt"
	"strings"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/events"
)

var shardMessages = map[fsm.ShardState]string{
	fsm.ShardActive:   "The cluster added " + events.ShardList + ".",
	fsm.ShardDraining: "The cluster started to drain " + events.ShardList + ". The partitions and consumer groups move to other shards.",
	fsm.ShardRetired:  "The cluster retired " + events.ShardList + ".",
}

// recordShards records the changes in the states of shards. A shard counts as added once it is active.
func recordShards(log *events.Log, before, after *fsm.View) {
	for number := range after.NumShards() {
		old, state := before.ShardState(number), after.ShardState(number)
		message, ok := shardMessages[state]
		if !ok || old == state {
			continue
		}
		if old == fsm.ShardDraining && state == fsm.ShardActive {
			message = "The cluster stopped draining " + events.ShardList + "."
		}
		log.Record(keyed(events.Event{Kind: events.KindScaling, Shards: []uint32{number}, Message: message}))
	}
}

func recordShrink(log *events.Log, before, after *fsm.View) {
	record := func(format, node string) {
		log.Record(keyed(events.Event{Kind: events.KindScaling, Node: node, Message: fmt.Sprintf(format, node)}))
	}
	switch old, target := before.Scaling().ShrinkTo, after.Scaling().ShrinkTo; {
	case old == target:
	case target != "":
		record("The cluster started to shrink to node %s.", target)
	case len(after.Nodes()) == 1:
		record("The cluster finished shrinking to node %s.", old)
	default:
		record("The shrink to node %s was canceled.", old)
	}
}

// recordMoves records and counts the moves that were closed between two views.
func recordMoves(log *events.Log, metrics *Metrics, before, after *fsm.View) {
	closed := after.ClosedMoves()
	first := len(closed)
	for first > 0 && !before.MoveClosed(closed[first-1].ID) {
		first--
	}
	for _, mv := range closed[first:] {
		recordMove(log, mv)
		metrics.countMove(mv)
	}
}

var causeTexts = map[fsm.MoveCause]string{
	fsm.MoveByOperator: " at an operator's request", fsm.MoveByBalancer: " for balance", fsm.MoveByDrain: " to drain the shard",
}

// recordMove records a closed move. It names no topic, because callers who may not describe the topic see the event too.
func recordMove(log *events.Log, mv *fsm.Move) {
	e := events.Event{Kind: events.KindScaling, Shards: []uint32{min(mv.From, mv.To), max(mv.From, mv.To)}}
	if mv.State == fsm.MoveFinished {
		e.Message = fmt.Sprintf("Move %d took %s from shard %d to shard %d%s.", mv.ID, contents(mv), mv.From, mv.To, causeTexts[mv.Cause])
	} else {
		e.Severity = events.Warning
		e.Message = fmt.Sprintf("Move %d from shard %d to shard %d was canceled: %s.", mv.ID, mv.From, mv.To, mv.Message)
	}
	log.Record(keyed(e))
}

func contents(mv *fsm.Move) string {
	var parts []string
	add := func(n int, noun string) {
		if n == 1 {
			parts = append(parts, "1 "+noun)
		} else if n > 1 {
			parts = append(parts, fmt.Sprintf("%d %ss", n, noun))
		}
	}
	add(len(mv.Partitions), "partition")
	add(len(mv.Slots), "slot")
	return strings.Join(parts, " and ")
}
