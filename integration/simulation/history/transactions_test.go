package history

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

var (
	inputs  = Partition{"inputs", 0}
	outputs = Partition{"outputs", 0}
	table   = Partition{"table", 0}
)

// requested returns a transaction whose commit has been requested.
func requested(h *History, by *Instance, writes ...Write) *Transaction {
	t := h.Begin("the writer of "+writes[0].Value, by)
	t.Write(writes...)
	t.Committing(false)
	return t
}

func input(value string) Write { return Write{Partition: inputs, Value: value} }

func outputOfA(value string) Write { return Write{Partition: outputs, Value: value, Input: "a"} }

func row(key, value string) Write { return Write{Partition: table, Key: key, Value: value} }

func readFinally(h *History, p Partition, records ...Record) {
	h.ReadCommitted("r", p, 0).Final(-1, records)
}

func initialized(h *History) *Instance {
	i := h.InitTransactions("id")
	i.OK()
	return i
}

// recoverAt recovers a history whose inputs are uploaded up to an offset.
func recoverAt(h *History, end int64) *History {
	ends := map[Partition]int64{inputs: end}
	return h.Recover(Recovery{Uploaded: ends, Ends: ends})
}

// processed records a pipeline that has turned the input "a" into the output "A".
func processed(h *History) {
	h.Pipeline(inputs.Topic)
	requested(h, nil, input("a")).OK()
	h.ReadCommitted("r", inputs, 0).OK(1, recs(0, "a"))
	requested(h, nil, outputOfA("A")).OK()
}

// Each case records a history. The valid ones are as close to the invalid ones as the invariants allow.
var transactionCases = []struct {
	name   string
	want   []Kind
	record func(h *History)
}{
	{"unknown outcomes are whole or absent", nil, func(h *History) {
		requested(h, nil, input("a"), row("k", "b")).Unknown(errFail)
		requested(h, nil, input("c"), row("l", "d")).Unknown(errFail)
		readFinally(h, inputs, Record{0, "a"})
		readFinally(h, table, Record{0, "b"})
	}},
	{"a transaction is visible in one partition only", []Kind{Torn}, func(h *History) {
		requested(h, nil, input("a"), row("k", "b")).Unknown(errFail)
		readFinally(h, inputs, Record{0, "a"})
		readFinally(h, table)
	}},
	{"an acknowledged commit is invisible", []Kind{Lost}, func(h *History) {
		requested(h, nil, input("a")).OK()
		readFinally(h, inputs)
	}},
	{"a write is visible twice", []Kind{Duplicated}, func(h *History) {
		requested(h, nil, input("a")).OK()
		readFinally(h, inputs, recs(0, "a", "a")...)
	}},
	{"an offset has two records", []Kind{Changed, Lost}, func(h *History) {
		requested(h, nil, input("a"), input("b")).OK()
		h.ReadCommitted("r", inputs, 0).OK(1, recs(0, "a"))
		h.ReadCommitted("r", inputs, 0).OK(1, recs(0, "b"))
	}},
	{"a read goes backwards", []Kind{Reordered}, func(h *History) {
		requested(h, nil, input("a"), input("b")).OK()
		readFinally(h, inputs, Record{1, "b"}, Record{0, "a"})
	}},
	{"offsets commit with the outputs", nil, func(h *History) {
		processed(h)
		h.GroupOffset(inputs, false).OK(-1)
		h.GroupOffset(inputs, true).OK(1)
		requested(h, nil, outputOfA("A2")).Fail(errFail)
		readFinally(h, outputs, Record{0, "A"})
		h.FinalLag(inputs, 0)
	}},
	{"outputs commit without their offsets", []Kind{CommitLost}, func(h *History) {
		processed(h)
		h.GroupOffset(inputs, true).OK(0)
	}},
	{"offsets commit without their outputs", []Kind{CommitPhantom}, func(h *History) {
		requested(h, nil, input("a")).OK()
		h.ReadCommitted("r", inputs, 0).OK(1, recs(0, "a"))
		requested(h, nil, outputOfA("A")).Fail(errFail)
		h.GroupOffset(inputs, false).OK(1)
	}},
	{"an aborted record is read", []Kind{AbortedRead}, func(h *History) {
		requested(h, nil, input("a")).Fail(errFail)
		h.ReadCommitted("r", inputs, 0).OK(1, recs(0, "a"))
	}},
	{"an undecided record is read", []Kind{AbortedRead}, func(h *History) {
		t := h.Begin("t", nil)
		t.Write(input("a"))
		h.ReadCommitted("r", inputs, 0).OK(1, recs(0, "a"))
		t.Committing(false)
		t.OK()
	}},
	{"a read skips a record that commits later", []Kind{Lost}, func(h *History) {
		t := h.Begin("t", nil)
		t.Write(input("a"))
		t.Stored("a", 0)
		h.ReadCommitted("r", inputs, 0).OK(1, nil)
		t.Committing(false)
		t.OK()
	}},
	{"compaction removes a replaced record", nil, func(h *History) {
		requested(h, nil, row("k", "old")).OK()
		requested(h, nil, row("k", "new")).OK()
		readFinally(h, table, Record{2, "new"})
	}},
	{"compaction keeps the older record", []Kind{Lost}, func(h *History) {
		requested(h, nil, row("k", "old")).OK()
		requested(h, nil, row("k", "new")).OK()
		readFinally(h, table, Record{0, "old"})
	}},
	{"an aborted record replaces a committed one", []Kind{Lost}, func(h *History) {
		requested(h, nil, row("k", "old")).OK()
		requested(h, nil, row("k", "new")).Fail(errFail)
		readFinally(h, table)
	}},
	{"transactions read each other's writes", []Kind{Cycle}, func(h *History) {
		a, b := requested(h, nil, input("a")), requested(h, nil, input("b"))
		a.Read(Record{1, "b"})
		b.Read(Record{0, "a"})
		a.OK()
		b.OK()
	}},
	{"transactions interleave in opposite orders", nil, func(h *History) {
		a, b := requested(h, nil, input("a"), row("k", "c")), requested(h, nil, input("b"), row("l", "d"))
		a.OK()
		b.OK()
		readFinally(h, inputs, recs(0, "a", "b")...)
		readFinally(h, table, recs(0, "d", "c")...)
	}},
	{"an input has two outputs", []Kind{Duplicated}, func(h *History) {
		processed(h)
		requested(h, nil, outputOfA("A2")).Unknown(errFail)
		readFinally(h, outputs, recs(0, "A", "A2")...)
	}},
	{"an input has no output", []Kind{Skipped}, func(h *History) {
		processed(h)
		requested(h, nil, input("b")).OK()
		readFinally(h, outputs, Record{0, "A"})
	}},
	{"a commit races with an initialization", nil, func(h *History) {
		t := requested(h, initialized(h), input("a"))
		next := initialized(h)
		t.OK()
		requested(h, next, input("b")).OK()
	}},
	{"a fenced instance commits", []Kind{Zombie}, func(h *History) {
		old := initialized(h)
		initialized(h)
		requested(h, old, input("a")).Unknown(errFail)
		readFinally(h, inputs, Record{0, "a"})
	}},
	{"a deposed leader reports old ends within its lease", nil, func(h *History) {
		h.Lease = time.Second
		h.Ends("n1", inputs).Stable(5, 5)
		h.Ends("n2", inputs).Stable(4, 5)
	}},
	{"the last stable offset decreases", []Kind{WatermarkDecreased}, func(h *History) {
		h.Lease = time.Second
		h.Ends("n1", inputs).Stable(5, 5)
		h.Ends("n1", inputs).Stable(4, 5)
	}},
	{"the visible end decreases", []Kind{WatermarkDecreased}, func(h *History) {
		h.Ends("n1", inputs).Visible(5)
		h.Ends("n2", inputs).Visible(4)
	}},
	{"a part stays open during faults", nil, func(h *History) {
		h.Ends("n1", inputs).Stable(2, 5)
		<-time.After(time.Minute)
		h.Healed(10 * time.Second)
		<-time.After(10 * time.Second)
		h.Ends("n1", inputs).Stable(2, 5)
	}},
	{"a part stays open after healing", []Kind{Hanging}, func(h *History) {
		h.Healed(10 * time.Second)
		h.Ends("n1", inputs).Stable(2, 5)
		<-time.After(11 * time.Second)
		h.Ends("n1", inputs).Stable(2, 5)
	}},
	{"a reader gets a marker", []Kind{Phantom}, func(h *History) {
		h.ReadCommitted("r", inputs, 0).OK(1, recs(0, "\x00\x00\x00\x00\x00\x00"))
	}},
	{"the high watermark includes a marker", []Kind{Lagging}, func(h *History) {
		requested(h, nil, input("a")).OK()
		h.ReadCommitted("r", inputs, 0).Final(2, recs(0, "a"))
	}},
	{"the lag of a group includes a marker", []Kind{Lagging}, func(h *History) { h.FinalLag(inputs, 1) }},
}

// Each case returns the history of the recovered cluster.
var transactionRecoveryCases = []struct {
	name   string
	want   []Kind
	record func(h *History) *History
}{
	{"a recent transaction is partial", nil, func(h *History) *History {
		requested(h, nil, input("a"), row("k", "b")).OK()
		h = recoverAt(h, 2)
		readFinally(h, inputs, Record{0, "a"})
		readFinally(h, table)
		return h
	}},
	{"an undecided record becomes visible", []Kind{AbortedRead}, func(h *History) *History {
		h.Begin("t", nil).Write(input("a"))
		h = recoverAt(h, 1)
		readFinally(h, inputs, Record{0, "a"})
		return h
	}},
	{"a part stays open", []Kind{Hanging}, func(h *History) *History {
		h = recoverAt(h, 1)
		h.Ends("n1", inputs).Stable(0, 1)
		return h
	}},
	{"an old producer commits", []Kind{Zombie}, func(h *History) *History {
		old := initialized(h)
		h = recoverAt(h, 0)
		requested(h, old, input("a")).OK()
		return h
	}},
	{"a commit with an uploaded marker is lost", []Kind{Lost}, func(h *History) *History {
		t := requested(h, nil, input("a"))
		t.Stored("a", 0)
		t.OK()
		h.Ends("n1", inputs).Stable(2, 2)
		h = recoverAt(h, 2)
		readFinally(h, inputs)
		return h
	}},
	{"a durable commit is lost", []Kind{Lost}, func(h *History) *History {
		t := h.Begin("t", nil)
		t.Write(input("a"))
		t.Committing(true)
		t.OK()
		h = recoverAt(h, 0)
		readFinally(h, inputs)
		return h
	}},
	{"an input is processed again", nil, func(h *History) *History {
		processed(h)
		h = recoverAt(h, 2)
		h.GroupOffset(inputs, true).OK(-1)
		requested(h, nil, outputOfA("A2")).OK()
		readFinally(h, inputs, Record{0, "a"})
		readFinally(h, outputs, recs(0, "A", "A2")...)
		return h
	}},
	{"an input is skipped", []Kind{Skipped}, func(h *History) *History {
		processed(h)
		h = recoverAt(h, 2)
		readFinally(h, inputs, Record{0, "a"})
		readFinally(h, outputs)
		return h
	}},
}

func violatedKinds(h *History) (kinds []Kind) {
	for _, v := range h.Check() {
		kinds = append(kinds, v.Kind)
	}
	slices.Sort(kinds)
	return slices.Compact(kinds)
}

func TestTransactionInvariants(t *testing.T) {
	for _, tc := range transactionCases {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := New()
				h.CompactsTransactions(table.Topic)
				tc.record(h)
				require.Equal(t, tc.want, violatedKinds(h), "%v", h.Check())
			})
		})
	}
}

func TestTransactionInvariantsAfterRecovery(t *testing.T) {
	for _, tc := range transactionRecoveryCases {
		t.Run(tc.name, func(t *testing.T) {
			before := New()
			after := tc.record(before)
			require.Empty(t, before.Check())
			require.Equal(t, tc.want, violatedKinds(after), "%v", after.Check())
		})
	}
}
