package history

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/anishathalye/porcupine"
)

// checkLinearizable checks each topic and each partition's log. It searches for an order of the operations that
// explains all responses and respects real time. A check that times out is counted as undecided; see
// History.CheckCounts.
func (c *checker) checkLinearizable() {
	c.checkTopicsLinearizable()
	c.checkLogsLinearizable()
}

// checkTopicsLinearizable checks the operations on each topic name. It assumes that a node confirms a topic's existence
// from its own state, which may be stale, but consults the leader before it reports a topic as missing.
func (c *checker) checkTopicsLinearizable() {
	c.markRacedDeletions()
	byName := make(map[string][]porcupine.Operation)
	for _, t := range c.h.topics {
		if t.outcome == failed || (t.kind == getTopic && t.outcome != succeeded) {
			continue
		}
		call := t.begin
		if t.kind == getTopic && t.exists {
			call = 0
		}
		byName[t.name] = append(byName[t.name], porcupine.Operation{Input: t, Call: call, Return: returnEvent(&t.span)})
	}
	nm := porcupine.NondeterministicModel{
		Init: func() []any { return []any{noTopic} },
		Step: func(state, input, _ any) []any {
			var next []any
			for _, id := range input.(*TopicOp).step(state.(string)) {
				next = append(next, id)
			}
			return next
		},
	}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		if ops := byName[name]; c.notLinearizable(nm.ToModel(), ops) {
			c.report(NotLinearizable, Partition{Topic: name, Number: -1}, "no order of operations explains these responses: %s",
				c.describeTopicOps(c.firstViolation(nm.ToModel(), ops)))
		}
	}
}

// markRacedDeletions marks each successful deletion that overlaps with another deletion of the same name. The other
// deletion may have removed the topic after the marked deletion found it.
func (c *checker) markRacedDeletions() {
	deletions := make(map[string][]*TopicOp)
	for _, t := range c.h.topics {
		if t.kind == deleteTopic && t.outcome != failed {
			deletions[t.name] = append(deletions[t.name], t)
		}
	}
	for _, list := range deletions {
		for _, t := range list {
			t.raced = t.exists && slices.ContainsFunc(list, func(o *TopicOp) bool {
				return o != t && o.begin < returnEvent(&t.span) && returnEvent(&o.span) > t.begin
			})
		}
	}
}

// returnEvent returns the latest event by which an operation took effect. An operation with an unknown outcome may take
// effect at any later time.
func returnEvent(s *span) int64 {
	if s.end == 0 || s.outcome != succeeded {
		return math.MaxInt64
	}
	return s.end
}

// notLinearizable reports whether the operations are provably not linearizable, and counts the search.
func (c *checker) notLinearizable(m porcupine.Model, ops []porcupine.Operation) bool {
	result := c.search(m, ops)
	c.h.checks++
	if result == porcupine.Unknown {
		c.h.undecided++
	}
	return result == porcupine.Illegal
}

func (c *checker) search(m porcupine.Model, ops []porcupine.Operation) porcupine.CheckResult {
	return porcupine.CheckOperationsTimeout(m, ops, c.h.LinearizeTimeout)
}

// maxListedOps limits how many operations a violation lists.
const maxListedOps = 40

// firstViolation sorts the operations by start time and finds the first one that breaks linearizability. It returns
// that operation and the preceding ones, up to maxListedOps in total.
func (c *checker) firstViolation(m porcupine.Model, ops []porcupine.Operation) []porcupine.Operation {
	begin := func(op porcupine.Operation) int64 {
		if t, ok := op.Input.(*TopicOp); ok {
			return t.begin
		}
		return op.Call
	}
	slices.SortFunc(ops, func(a, b porcupine.Operation) int { return cmp.Compare(begin(a), begin(b)) })
	good, bad := 0, len(ops)
	for good+1 < bad {
		if mid := (good + bad) / 2; c.search(m, ops[:mid]) == porcupine.Illegal {
			bad = mid
		} else {
			good = mid
		}
	}
	return ops[max(0, bad-maxListedOps):bad]
}

func (c *checker) describeTopicOps(ops []porcupine.Operation) string {
	var b strings.Builder
	for _, op := range ops {
		t := op.Input.(*TopicOp)
		response := fmt.Sprintf("unknown (%v)", t.err)
		if t.outcome == succeeded {
			response = fmt.Sprintf("exists=%t id=%s", t.exists, t.id)
		}
		fmt.Fprintf(&b, "\n\t%s…%s %s on node %s: %s", c.h.timeOf(t.begin), c.h.timeOf(t.end), t.kind, t.node, response)
	}
	return b.String()
}

// logOp is an operation on a partition. The model's state is only the log's end offset, because other checks cover the
// record at each offset.
type logOp struct {
	text     string
	span     span
	isAppend bool
	// An append moves the end offset from oldEnd to newEnd. A read proves that the end offset is between atLeast and
	// atMost.
	oldEnd, newEnd  int64
	atLeast, atMost int64
}

// logModel returns the model of a log. filled is the set of offsets known to be written by the appends in the history.
// An append may start beyond the end offset, but only if it skips none of these offsets.
func logModel(filled map[int64]bool) porcupine.Model {
	return porcupine.Model{
		Init: func() any { return int64(0) },
		Step: func(state, input, _ any) (bool, any) {
			end, op := state.(int64), input.(*logOp)
			if !op.isAppend {
				return op.atLeast <= end && end <= op.atMost, end
			}
			for o := end; o < op.oldEnd; o++ {
				if filled[o] {
					return false, end
				}
			}
			return end <= op.oldEnd, op.newEnd
		},
	}
}

func (c *checker) checkLogsLinearizable() {
	quiet := &checker{h: c.h, counts: make(map[violationKey]int)} // discards violations, which checkRecords has already reported
	logs := quiet.logs()
	ops := make(map[Partition][]*logOp)
	filled := make(map[Partition]map[int64]bool)
	unlocated := make(map[Partition]int)
	for p, l := range logs {
		ops[p], filled[p], unlocated[p] = appendsOf(l)
	}
	for _, r := range c.h.reads {
		if r.outcome != succeeded {
			continue
		}
		op := c.readOp(r)
		if c.h.recovery != nil {
			// A history that ends with a recovery has no final read. A high watermark may therefore cover writes that
			// were neither acknowledged nor read, and whose offsets stay unknown.
			for n := unlocated[r.partition]; n > 0 && op.atLeast > 0 && !filled[r.partition][op.atLeast-1]; n-- {
				op.atLeast--
			}
		}
		ops[r.partition] = append(ops[r.partition], op)
	}
	for _, p := range sortedPartitions(ops) {
		list := make([]porcupine.Operation, 0, len(ops[p]))
		for _, op := range ops[p] {
			list = append(list, porcupine.Operation{Input: op, Call: op.span.begin, Return: returnEvent(&op.span)})
		}
		if m := logModel(filled[p]); c.notLinearizable(m, list) {
			c.report(NotLinearizable, p, "no order of operations explains these responses: %s", c.describeLogOps(c.firstViolation(m, list)))
		}
	}
}

// appendsOf returns the appends that took effect, and the offsets that they filled. unlocated counts the records that may
// have been written at unknown offsets.
func appendsOf(l *partitionLog) (ops []*logOp, filled map[int64]bool, unlocated int) {
	filled = make(map[int64]bool)
	for _, a := range l.appends {
		base := a.base
		if base < 0 {
			offsets := l.offsets[a.values[0]]
			if len(offsets) != 1 {
				if a.outcome != failed {
					unlocated += len(a.values)
				}
				continue // the append had no effect, or its offsets are ambiguous
			}
			base = offsets[0]
		}
		op := &logOp{
			text: a.producer + " appends", span: a.span, isAppend: true, oldEnd: base, newEnd: base + int64(len(a.values)),
		}
		for o := op.oldEnd; o < op.newEnd; o++ {
			filled[o] = true
		}
		ops = append(ops, op)
	}
	return ops, filled, unlocated
}

func (c *checker) readOp(r *Read) *logOp {
	op := &logOp{
		text: fmt.Sprintf("%s reads %d records from offset %d", r.node, len(r.records), r.from), span: r.span, atMost: math.MaxInt64,
		atLeast: r.watermark,
	}
	if n := len(r.records); n > 0 {
		op.atLeast = max(op.atLeast, r.records[n-1].Offset+1)
		return op
	}
	op.atMost = r.from
	op.span.begin = min(op.span.begin, c.h.leaseBefore(op.span.begin))
	return op
}

func (c *checker) describeLogOps(ops []porcupine.Operation) string {
	var b strings.Builder
	for _, o := range ops {
		op := o.Input.(*logOp)
		fmt.Fprintf(&b, "\n\t%s…%s %s", c.h.timeOf(op.span.begin), c.h.timeOf(op.span.end), op.text)
		if op.isAppend {
			fmt.Fprintf(&b, " at %d to %d", op.oldEnd, op.newEnd-1)
		} else {
			fmt.Fprintf(&b, ": the end offset is between %d and %d", op.atLeast, op.atMost)
		}
	}
	return b.String()
}
