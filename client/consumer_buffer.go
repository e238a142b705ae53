package client

import (
	"time"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/storage/record"
)

// bufferLocked keeps the batches of a response until Poll returns their records.
func (r *Consumer) bufferLocked(p *partition, res *streamhousev1.ConsumePartitionsResponse, batches []record.Batch) {
	p.lastReported, p.retries, p.aboveEndSince = "", 0, time.Time{}
	p.highWatermark = res.GetHighWatermark()
	p.fetchOffset = max(p.fetchOffset, res.GetNextOffset())
	if len(batches) == 0 {
		r.skipGapLocked(p)
		return
	}
	p.batches = append(p.batches, batches...)
	r.addBufferedLocked(p, len(res.GetRecordBatches()))
	r.ready.add(p)
	r.notify()
}

func (r *Consumer) addBufferedLocked(p *partition, bytes int) {
	wasFull := r.isFullLocked()
	p.batchBytes += bytes
	r.prefetchedBytes += bytes
	r.c.metrics.prefetched.Add(float64(bytes))
	if wasFull && !r.isFullLocked() {
		for _, f := range r.feeds {
			f.notify()
		}
	}
}

// isFullLocked reports whether the consumer has prefetched as much as it may.
func (r *Consumer) isFullLocked() bool { return r.prefetchedBytes >= r.cfg.PrefetchBytes }

func (p *partition) hasRecords() bool { return len(p.batches) > 0 || len(p.decoded) > 0 }

// skipGapLocked moves the position past offsets without records, such as transaction markers, once Poll has returned
// all fetched records. Otherwise the position would never reach an end that follows such offsets.
func (r *Consumer) skipGapLocked(p *partition) {
	if !p.hasRecords() && p.failure == nil && !p.revoked {
		r.advanceLocked(p, p.fetchOffset)
	}
}

// takeRecordsLocked returns the prefetched records that fit in one Poll. The partitions take turns.
func (r *Consumer) takeRecordsLocked() (out []Record) {
	budget := pollBudget{limit: r.cfg.MaxPollBytes}
	for p := range r.ready.drain() {
		if p.revoked { // It becomes ready again if the member keeps it.
			continue
		}
		first := len(out)
		var err error
		out, err = r.drainLocked(p, out, &budget)
		r.markDeliveredLocked(p, out[first:])
		if err != nil {
			r.failLocked(p, err)
			decoded := p.decoded // keep the records before the corruption
			r.clearLocked(p)     // drop the records after it
			p.decoded = decoded
		}
		r.skipGapLocked(p)
		r.fetchLocked(p)
		if p.hasRecords() {
			r.ready.add(p)
		}
		if len(out) >= r.cfg.MaxPollRecords || budget.full {
			break
		}
	}
	return out
}

// drainLocked appends the partition's prefetched records to out, until out holds MaxPollRecords or the budget is full.
func (r *Consumer) drainLocked(p *partition, out []Record, budget *pollBudget) ([]Record, error) {
	for len(out) < r.cfg.MaxPollRecords && !budget.full && p.hasRecords() {
		remaining := r.cfg.MaxPollRecords - len(out)
		if len(p.decoded) > 0 {
			n := budget.take(p.decoded[:min(len(p.decoded), remaining)])
			out = append(out, p.decoded[:n]...)
			if p.decoded = p.decoded[n:]; len(p.decoded) == 0 {
				p.decoded = nil // An idle partition must not keep its last response in memory.
			}
			continue
		}
		b := p.batches[0]
		p.batches[0], p.batches = nil, p.batches[1:]
		r.addBufferedLocked(p, -b.SizeBytes())
		var err error
		if count := int(b.NumRecords()); count <= remaining && budget.limit == 0 {
			if out == nil { // Assume that the other prefetched batches are like this one. At the tail, there are few.
				out = make([]Record, 0, min(remaining, count*(1+r.prefetchedBytes/b.SizeBytes())))
			}
			out, err = p.decode(b, out)
		} else {
			p.decoded, err = p.decode(b, make([]Record, 0, count))
		}
		if err != nil {
			return out, &Error{Reason: ErrCorruptData, Message: err.Error()}
		}
	}
	return out, nil
}

// decode appends the records of b to out, skipping records below p.position.
func (p *partition) decode(b record.Batch, out []Record) ([]Record, error) {
	for rec, err := range b.All() {
		if err != nil {
			return out, err
		}
		if rec.Offset < p.position {
			continue
		}
		out = append(out, Record{
			Topic: p.Topic, Partition: p.Partition, Offset: rec.Offset, Timestamp: time.UnixMilli(rec.TimestampMs),
			Key: rec.Key, Value: rec.Value, Headers: rec.Headers, ownershipID: p.ownershipID,
		})
	}
	return out, nil
}

// markDeliveredLocked advances the position past records and updates the metrics.
func (r *Consumer) markDeliveredLocked(p *partition, records []Record) {
	if len(records) == 0 {
		return
	}
	r.advanceLocked(p, records[len(records)-1].Offset+1)
	bytes := 0
	for i := range records {
		bytes += records[i].payloadBytes()
	}
	r.c.metrics.consumed.of(p.Topic).Add(float64(len(records)))
	r.c.metrics.consumedBytes.of(p.Topic).Add(float64(bytes))
}

// pollBudget applies MaxPollBytes to one Poll.
type pollBudget struct {
	limit, bytes, records int
	full                  bool // a record did not fit
}

// take returns how many of the records fit, and adds them to the total. The first record of a Poll always fits.
func (b *pollBudget) take(records []Record) int {
	if b.limit == 0 {
		return len(records)
	}
	for i := range records {
		size := records[i].payloadBytes()
		if b.full = b.records > 0 && b.bytes+size > b.limit; b.full {
			return i
		}
		b.bytes, b.records = b.bytes+size, b.records+1
	}
	return len(records)
}
