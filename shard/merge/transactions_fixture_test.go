package merge

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/shard/upload"
	"github.com/streamhouse/streamhouse/storage/aborts"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/record"
	"github.com/streamhouse/streamhouse/storage/segment"
)

// noProducer writes batches that are not transactional.
const noProducer = -1

// modelTransaction is a transaction in a history. Its marker is 0 while it is open.
type modelTransaction struct {
	producer, first, marker int64
	committed               bool
	// unlisted is set if an upload ended between the records and the commit marker, and so did not list the transaction.
	unlisted bool
}

// modelBatch is a batch in a history. txn is nil if it is not transactional.
type modelBatch struct {
	record.Batch

	txn *modelTransaction
}

func (b modelBatch) visible() bool { return b.txn == nil || b.txn.committed && !b.Control() }

// history is a naive model of one partition's shard, which remembers every batch and every outcome.
type history struct {
	*fixture

	id           uint64
	log          []modelBatch
	transactions []*modelTransaction
	open         map[int64]*modelTransaction
	next         int64
	uploaded     int // the number of uploaded batches
}

func newHistory(t *testing.T, cleanupPolicy string) *history {
	t.Helper()
	f := newFixtureAtLevel(t, tinyPolicy, fsm.FeatureLevelTransactions)
	id := f.createTopic("t", 1, fsm.ConfigCleanupPolicy, cleanupPolicy, fsm.ConfigMinDirtyRatio, "0", fsm.ConfigDeleteRetention, "0")[0]
	return &history{fixture: f, id: id, open: make(map[int64]*modelTransaction)}
}

func (h *history) add(b record.Batch, txn *modelTransaction) {
	b = bytes.Clone(b)
	b.SetBaseOffset(h.next)
	h.log, h.next = append(h.log, modelBatch{b, txn}), b.NextOffset()
}

// write appends a batch with records in the notation of keyed.
func (h *history) write(producer int64, records ...string) {
	h.t.Helper()
	builder := record.NewBuilder(record.BuilderConfig{ProducerID: producer, Transactional: producer != noProducer})
	for _, r := range keyed(records...)[0] {
		builder.Append(r)
	}
	b, err := builder.Build()
	require.NoError(h.t, err)
	if producer != noProducer && h.open[producer] == nil {
		h.open[producer] = &modelTransaction{producer: producer, first: h.next}
		h.transactions = append(h.transactions, h.open[producer])
	}
	h.add(b, h.open[producer])
}

// end ends the open transaction of a producer, if it has one.
func (h *history) end(producer int64, commit bool) {
	if txn := h.open[producer]; txn != nil {
		delete(h.open, producer)
		txn.marker, txn.committed = h.next, commit
		h.add(record.NewMarker(producer, 0, commit, 0), txn)
	}
}

// uploadAll uploads all waiting batches as one segment.
func (h *history) uploadAll() { h.uploadSome(len(h.log)) }

// uploadSome uploads at most n batches, with the transactions as they are now.
func (h *history) uploadSome(n int) {
	h.t.Helper()
	batches := h.log[h.uploaded:min(h.uploaded+n, len(h.log))]
	if len(batches) == 0 {
		return
	}
	h.uploaded += len(batches)
	base, end := batches[0].BaseOffset(), batches[len(batches)-1].NextOffset()
	view := h.meta.View()
	p := upload.Describe(view, h.partition(h.id))
	if len(h.transactions) > 0 {
		p.Transactions = h.transactionsOf(base, end)
	}
	name, w := upload.NewObject(view, "n", 0)
	w.Begin(p)
	for _, b := range batches {
		w.Append(b.Batch, b.BaseOffset())
	}
	obj, err := w.Finish()
	require.NoError(h.t, err)
	require.NoError(h.t, h.store.Put(h.t.Context(), name, obj.Body(), obj.SizeBytes))
	h.propose(&metav1.Command{Command: &metav1.Command_CommitSegments{CommitSegments: &metav1.CommitSegments{
		Object: name, ObjectBytes: uint64(obj.SizeBytes), Segments: obj.Segments,
	}}})
}

func (h *history) transactionsOf(base, end int64) *segment.Transactions {
	t := &segment.Transactions{}
	for _, txn := range h.transactions {
		switch {
		case txn.first >= end:
		case txn.marker == 0:
			t.Open = append(t.Open, record.OpenPart{ProducerID: txn.producer, First: txn.first})
		case txn.committed:
			txn.unlisted = txn.unlisted || txn.marker >= end
		case txn.marker >= base:
			t.Aborted = append(t.Aborted, record.AbortedRange{ProducerID: txn.producer, First: txn.first, Last: txn.marker})
		}
	}
	for _, b := range h.log[:h.uploaded] {
		if b.visible() {
			t.DataEnd = b.NextOffset()
		}
	}
	return t
}

// storedBatches returns the batches of all segments.
func (h *history) storedBatches() (batches []record.Batch) {
	h.t.Helper()
	for _, s := range h.partition(h.id).Segments {
		if fsm.IsLost(s.Object) {
			continue
		}
		data, err := segment.ReadAll(h.t.Context(), object.RangeReader{Getter: h.store}, s.Ref(h.id))
		require.NoError(h.t, err)
		some, err := record.SplitStored(data)
		require.NoError(h.t, err)
		batches = append(batches, some...)
	}
	return batches
}

// aborted returns the ranges that the segments list for offsets below the stable end.
func (h *history) aborted(from, to int64) []record.AbortedRange {
	h.t.Helper()
	indexes := segment.NewReader(object.RangeReader{Getter: h.store}, 0)
	ranges, complete, err := aborts.Collect(h.t.Context(), indexes, nil, h.partition(h.id), from, to)
	require.NoError(h.t, err)
	require.True(h.t, complete, "offsets %d to %d", from, to)
	return ranges
}

// readCommitted returns the records in [from, to) that a Kafka client keeps if one response has the batches and the
// ranges from the segments. Like the Java client, it skips a producer from a range's first offset to its next abort marker.
func (h *history) readCommitted(batches []record.Batch, from, to int64) (records []record.Record) {
	h.t.Helper()
	ranges, skipped := h.aborted(from, to), make(map[int64]bool)
	for _, b := range batches {
		if b.NextOffset() <= from {
			continue
		}
		for ; len(ranges) > 0 && ranges[0].First < b.NextOffset(); ranges = ranges[1:] {
			skipped[ranges[0].ProducerID] = true
		}
		for _, r := range h.recordsOf(b) {
			switch {
			case b.Control() && r.Key[3] == 0:
				delete(skipped, b.ProducerID())
			case !b.Control() && !skipped[b.ProducerID()] && r.Offset >= from && r.Offset < to:
				records = append(records, r)
			}
		}
	}
	return records
}

func (h *history) recordsOf(b record.Batch) (records []record.Record) {
	for r, err := range b.All() {
		if err != nil {
			require.NoError(h.t, err)
		}
		records = append(records, r)
	}
	return records
}

// layout returns the stored records as "offset:key", and the markers as "offset:abort" and "offset:commit".
func (h *history) layout() (list []string) {
	for _, b := range h.storedBatches() {
		for _, r := range h.recordsOf(b) {
			name := string(r.Key)
			if b.Control() {
				name = []string{"abort", "commit"}[r.Key[3]]
			}
			list = append(list, fmt.Sprintf("%d:%s", r.Offset, name))
		}
	}
	return list
}

// pass lets the waiting tombstones and markers expire, and calls check after each job that is then due.
func (h *history) pass(check func()) {
	h.t.Helper()
	if h.partition(h.id).Tombstones.End > 0 {
		h.expireTombstones(h.id)
	}
	h.advance(time.Minute)
	for jobs := 0; ; jobs++ {
		require.Less(h.t, jobs, 5000, "the merger never finishes")
		if !h.step(h.merger) {
			if len(h.merger.writes) == 0 {
				break
			}
			h.advance(time.Second)
			synctest.Wait()
			h.merger.awaitWrites(h.t.Context(), len(h.merger.writes))
		}
		check()
	}
	require.Empty(h.t, h.merger.failures)
}

// requireMarkers checks that each listed range has its marker, and that no marker was removed before its records.
func (h *history) requireMarkers(stored []record.Batch) {
	h.t.Helper()
	p, offsets := h.partition(h.id), make(map[int64]bool)
	for _, b := range stored {
		offsets[b.NextOffset()-1] = true
	}
	isMissing := func(marker int64) bool {
		return marker > 0 && marker >= p.LogStart && marker < p.UploadedEnd && !offsets[marker]
	}
	for _, r := range h.aborted(p.LogStart, p.StableEnd()) {
		require.False(h.t, isMissing(r.Last), "the range %v has lost its marker", r)
	}
	for _, txn := range h.transactions {
		if isMissing(txn.marker) && !txn.unlisted {
			require.False(h.t, slices.ContainsFunc(stored, func(b record.Batch) bool {
				return b.ProducerID() == txn.producer && b.NextOffset() > max(txn.first, p.LogStart) && b.NextOffset() <= txn.marker
			}), "the marker of %+v was removed before its records", *txn)
		}
	}
}
