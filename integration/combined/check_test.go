package combined_test

import (
	"fmt"
	"slices"
	"strings"

	"github.com/streamhouse/streamhouse/integration/simulation/history"
)

type position struct {
	partition history.Partition
	offset    int64
}

// checker compares what the clients have read with what the producers were told. The logs before and after the recovery
// are the reads of two more clients, so a record that anyone has seen must be in both.
type checker struct {
	*journal
	// offsets and owners hold the positions that acknowledgements and reads have revealed.
	offsets map[*write]int64
	owners  map[position]*write
	// seen and seenTxns hold the writes and transactions of which a client has read a record.
	seen     map[*write]bool
	seenTxns map[*transaction]bool

	violations []history.Violation
	// compacted counts, for each client, the records that it did not get because a later one has the same key.
	compacted map[string]int
}

// check checks a journal in which all consumers have reached the end.
func check(j *journal) *checker {
	c := &checker{
		journal: j, offsets: make(map[*write]int64), owners: make(map[position]*write),
		seen: make(map[*write]bool), seenTxns: make(map[*transaction]bool), compacted: make(map[string]int),
	}
	for _, w := range j.writes {
		if w.offset >= 0 {
			c.place(w.client, w, w.offset)
		}
	}
	for _, client := range j.clients {
		c.checkReads(client)
	}
	for _, client := range j.clients {
		c.checkOmissions(client)
		c.checkWriteOrder(client)
		c.checkRelay(client)
	}
	return c
}

func (c *checker) report(kind history.Kind, p history.Partition, format string, args ...any) {
	c.violations = append(c.violations, history.Violation{Kind: kind, Partition: p, Text: fmt.Sprintf(format, args...)})
}

// place checks that a record has only one offset, and that an offset has only one record.
func (c *checker) place(client string, w *write, offset int64) {
	if known, ok := c.offsets[w]; ok && known != offset {
		c.report(history.Duplicated, w.partition, "%s has offset %d, but %s got it at %d", w.id, known, client, offset)
		return
	}
	at := position{w.partition, offset}
	if owner := c.owners[at]; owner != nil && owner != w {
		c.report(history.Changed, w.partition, "offset %d holds %s, but %s got it for %s", offset, owner.id, client, w.id)
	}
	c.offsets[w], c.owners[at] = offset, w
}

// checkReads checks that a client got only intact records that may be committed, and got them in order unless it uses a
// queue.
func (c *checker) checkReads(client *clientLog) {
	next, got := make(map[history.Partition]int64), make(map[string]bool)
	for i, r := range client.read {
		if reads, ok := client.accepted[r.id]; ok && i >= reads {
			c.report(history.Duplicated, r.partition, "%s got %s at offset %d again after it had accepted it", client.name, r.id, r.offset)
		}
		// After a rewind, a replica may still have a record that compaction had hidden from the first read.
		if !client.queued && r.offset < next[r.partition] && (!client.rereads || !got[r.id] && !isCompacted(r.partition.Topic)) {
			c.report(history.Reordered, r.partition, "%s got offset %d after %d", client.name, r.offset, next[r.partition]-1)
		}
		next[r.partition], got[r.id] = max(next[r.partition], r.offset+1), true
		switch w := c.writes[r.id]; {
		case w == nil || w.content != r.content:
			c.report(history.Phantom, r.partition, "%s got %+v, which was never written", client.name, r)
		case w.txn != nil && w.txn.state != "committing" && w.txn.state != "committed":
			c.report(history.AbortedRead, r.partition, "%s got %s at offset %d, but its transaction was aborted or abandoned", client.name, r.id, r.offset)
		default:
			c.place(client.name, w, r.offset)
			c.seen[w], c.seenTxns[w.txn] = true, w.txn != nil
		}
	}
}

// visible reports whether all committed readers must get a record, unless compaction removes it.
func (c *checker) visible(w *write) bool { return w.confirmed() || c.seen[w] || c.seenTxns[w.txn] }

// checkOmissions checks that a client got every visible record, or a later one of the same key in a compacted topic.
func (c *checker) checkOmissions(client *clientLog) {
	type key struct {
		partition history.Partition
		key       string
	}
	got, newest := make(map[string]bool), make(map[key]int64)
	for _, r := range client.read {
		k := key{r.partition, r.key}
		got[r.id], newest[k] = true, max(newest[k], r.offset)
	}
	for _, w := range c.writes {
		if !slices.Contains(client.reads, w.partition.Topic) || got[w.id] || !c.visible(w) {
			continue
		}
		switch last, hasKey := newest[key{w.partition, w.key}]; {
		case hasKey && isCompacted(w.partition.Topic) && last > c.offsets[w]:
			c.compacted[client.name]++
		case hasKey && isCompacted(w.partition.Topic):
			c.report(history.Stale, w.partition, "%s has key %s from offset %d, but %s replaced it at %d", client.name, w.key, last, w.id, c.offsets[w])
		case w.confirmed() || c.seen[w]:
			c.report(history.Lost, w.partition, "%s did not get %s, for which its producer got offset %d", client.name, w.id, w.offset)
		default:
			c.report(history.Torn, w.partition, "%s did not get %s, although a part of its transaction is visible", client.name, w.id)
		}
	}
}

// checkWriteOrder checks that the confirmed records of each producer are stored in the order in which it sent them.
func (c *checker) checkWriteOrder(client *clientLog) {
	type stream struct {
		producer  string
		partition history.Partition
	}
	last := make(map[stream]*write)
	for _, w := range client.sent {
		offset, ok := c.offsets[w]
		if !ok || !w.confirmed() {
			continue
		}
		producer, _, _ := strings.Cut(w.id, "#")
		s := stream{producer, w.partition}
		if previous := last[s]; previous != nil && c.offsets[previous] > offset {
			c.report(history.Reordered, w.partition, "%s has offset %d, but was sent after %s at %d", w.id, offset, previous.id, c.offsets[previous])
		}
		last[s] = w
	}
}

// checkRelay checks that a relay has committed one output for each visible input, and no others.
func (c *checker) checkRelay(client *clientLog) {
	if client.relays == "" {
		return
	}
	outputs := make(map[string]int)
	for _, out := range client.sent {
		if !c.visible(out) {
			continue
		}
		outputs[out.value]++
		if in := c.writes[out.value]; in == nil || !c.visible(in) {
			c.report(history.AbortedRead, out.partition, "%s is the output for %s, which is not committed", out.id, out.value)
		}
	}
	for _, in := range c.writes {
		switch n := outputs[in.id]; {
		case n > 1:
			c.report(history.Duplicated, in.partition, "%s has committed %d outputs for %s at offset %d", client.name, n, in.id, c.offsets[in])
		case n == 0 && in.partition.Topic == client.relays && c.visible(in):
			c.report(history.Skipped, in.partition, "%s has committed no output for %s at offset %d", client.name, in.id, c.offsets[in])
		}
	}
}
