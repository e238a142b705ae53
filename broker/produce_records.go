package broker

import (
	"context"
	"fmt"
	"maps"
	"strconv"

	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/internal/ranges"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// StoredRecord is where a record was stored.
type StoredRecord struct {
	Partition int32
	Offset    int64
}

// WriteRecords stores w.Records, choosing partitions as for AnyPartition, and returns where each record was stored.
//
// The caller cannot tell which records belong to which partition. After a partial write, the error's metadata
// therefore lists records by their index: written_records were stored, and unknown_records may have been stored.
func (b *Broker) WriteRecords(ctx context.Context, w Write) ([]StoredRecord, error) {
	w.Partition, w.Batches = AnyPartition, nil
	planned, err := b.store(ctx, &w)
	if err != nil {
		return nil, b.withRecordIndex(&w, err)
	}
	defer planned.release()
	written, err := planned.outcome()
	if err != nil {
		return nil, planned.withRecordOutcomes(reason.Of(err))
	}
	next := make(map[int32]*int64, len(written))
	for i := range written {
		next[written[i].Partition] = &written[i].BaseOffset
	}
	stored := make([]StoredRecord, len(planned.assigned))
	for i, number := range planned.assigned {
		offset := next[number]
		stored[i] = StoredRecord{Partition: number, Offset: *offset}
		*offset++
	}
	return stored, nil
}

// withRecordIndex names the record that has made a write invalid. It returns any other error unchanged.
func (b *Broker) withRecordIndex(w *Write, err error) error {
	t, ok := b.meta.View().Topic(w.Topic)
	if why := reason.Of(err).Reason; !ok || why != reason.InvalidField && why != reason.RecordTooLarge {
		return err
	}
	limit, compacted := b.maxRecordBytes(t), t.EffectiveConfig().Compacted
	for i := range w.Records {
		if _, err := b.checkRecord(&w.Records[i], t, limit, compacted); err != nil {
			e := reason.Of(err)
			e.Message += fmt.Sprintf(" (the record at index %d)", i)
			return e.With("index", strconv.Itoa(i))
		}
	}
	return err
}

// withRecordOutcomes returns a copy of e that lists the records that were or may have been stored.
func (w *plannedWrite) withRecordOutcomes(e *reason.Error) *reason.Error {
	keys := make(map[int32]string) // metadata key by partition
	for _, p := range w.batches {
		if err := p.failure(); err == nil {
			keys[p.number] = "written_records"
		} else if !routing.IsDefiniteFailure(reason.Of(err).Reason) {
			keys[p.number] = "unknown_records"
		}
	}
	indexes := make(map[string][]int32)
	for i, number := range w.assigned {
		if key, ok := keys[number]; ok {
			indexes[key] = append(indexes[key], int32(i))
		}
	}
	out := new(*e)
	out.Metadata = maps.Clone(e.Metadata)
	for key, list := range indexes {
		out = out.With(key, ranges.Format(list, ","))
	}
	return out
}
