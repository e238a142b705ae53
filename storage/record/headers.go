package record

import "iter"

// Headers returns the header of each batch, as a Batch on which only the accessors of header fields may be called. A
// header is valid until the next iteration.
func (s SharedBatches) Headers() iter.Seq[Batch] {
	return func(yield func(Batch) bool) {
		var joined []byte // the start of a header that continues in the next part
		skip := 0         // the rest of the previous batch
		for _, part := range s.Parts {
			for skip < len(part) {
				part, skip = part[skip:], 0
				n := min(HeaderBytes-len(joined), len(part))
				header := Batch(part[:n])
				if part = part[n:]; n < HeaderBytes {
					if joined = append(joined, header...); len(joined) < HeaderBytes {
						break
					}
					header, joined = joined, joined[:0]
				}
				if !yield(header) {
					return
				}
				skip = max(header.SizeBytes()-HeaderBytes, 0)
			}
			skip -= len(part)
		}
	}
}

// Before returns the batches that start before an offset. It does not copy them.
func (s SharedBatches) Before(end int64) SharedBatches {
	if s.End <= end {
		return s
	}
	var out SharedBatches
	for h := range s.Headers() {
		if h.BaseOffset() >= end {
			break
		}
		out.Bytes, out.Records, out.End = out.Bytes+h.SizeBytes(), out.Records+h.DataRecords(), h.NextOffset()
	}
	left := out.Bytes
	for _, part := range s.Parts {
		if left <= 0 {
			break
		}
		out.Parts = append(out.Parts, part[:min(left, len(part))])
		left -= len(part)
	}
	return out
}

// DataRecords returns the number of records in the batch, or 0 if it is a marker.
func (b Batch) DataRecords() int {
	if b.Control() {
		return 0
	}
	return int(b.NumRecords())
}
