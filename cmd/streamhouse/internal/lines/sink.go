package lines

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
)

const (
	// BufferBytes is how much encoded output is buffered before it is written.
	BufferBytes = 256 << 10
	// processedDelay is how long the sink waits, once the downstream program has read all output, before it treats that
	// output as processed.
	processedDelay = time.Second
	// ExitGrace replaces processedDelay at the end of the output. A program such as head exits as soon as it has read
	// enough, so a short wait detects it.
	ExitGrace = 100 * time.Millisecond
)

// Sink writes records to stdout as text, up to a limit, and tracks which of them the downstream program has processed.
//
// A program that reads a pipe reads a few kilobytes, processes them, and reads again. Sink therefore treats bytes as
// processed once the program reads further bytes. If the program fails, the records still in the pipe and those in its
// last read do not count as processed.
type Sink struct {
	flow   *output.TrackingWriter
	encode encoder
	json   *jsonEncoder
	// decoding is nil unless keys and values are decoded with their schemas.
	decoding *decoding
	// export is nil unless the output is an export.
	export *export
	limit  int64 // 0 means no limit
	// records and encoded count the records and bytes encoded so far. text is the output that has not been written yet.
	records, encoded int64
	text             bytes.Buffer
	started          bool
	// unprocessed lists the records that may not have been processed yet, in order and without their contents. It is
	// maintained only if track is set.
	track       bool
	unprocessed []trackedRecord
	// read and processed count the bytes that the downstream program has read and processed. lastRead is the time of
	// its last read.
	read, processed int64
	lastRead        time.Time
}

// trackedRecord is a record and the position at which its text ends in the output.
type trackedRecord struct {
	client.Record

	end int64
}

// NewSink returns a sink for at most limit records, or any number if limit is 0. TakeProcessed returns records only if
// track is set. If decoder is nil, keys and values are written as they are.
func NewSink(w output.Pipe, format output.Format, limit int64, track bool, decoder Decoder) *Sink {
	j := &jsonEncoder{}
	encode := encoderFor(format, j)
	var d *decoding
	if decoder != nil {
		d = &decoding{decoder: decoder, format: format, json: j}
		encode.record = d.write
	}
	if output.IsTerminal(w.W) {
		encode = encode.escaped()
	}
	return &Sink{flow: output.NewTrackingWriter(w), encode: encode, json: j, decoding: d, limit: limit, track: track, lastRead: time.Now()}
}

// Full reports whether the record limit has been reached.
func (s *Sink) Full() bool { return s.limit > 0 && s.records >= s.limit }

// Unwritten returns the number of buffered bytes.
func (s *Sink) Unwritten() int { return s.text.Len() }

// Begin buffers the table header. Later calls do nothing.
func (s *Sink) Begin() {
	if !s.started {
		s.started = true
		s.text.WriteString(s.encode.header)
		s.encoded = int64(s.text.Len())
	}
}

// Undecoded returns the number of records that were written as bytes because they could not be decoded.
func (s *Sink) Undecoded() int64 {
	if s.decoding == nil {
		return 0
	}
	return s.decoding.failures
}

// Add encodes a record. It adds nothing and fails if a schema cannot be fetched, or if an export would change it.
func (s *Sink) Add(ctx context.Context, r *client.Record) error {
	if s.export != nil {
		if err := checkExportable(r); err != nil {
			return err
		}
	}
	if s.decoding != nil {
		if err := s.decoding.prepare(ctx, r); err != nil {
			return err
		}
	}
	s.records++
	if s.export != nil {
		s.hold(r)
		return nil
	}
	before := s.text.Len()
	s.encode.record(&s.text, r)
	s.noteBuffered(r, s.text.Len()-before)
	return nil
}

// noteBuffered accounts for the text of a record.
func (s *Sink) noteBuffered(r *client.Record, size int) {
	s.encoded += int64(size)
	if s.track {
		w := trackedRecord{*r, s.encoded}
		w.Key, w.Value, w.Headers = nil, nil, nil
		s.unprocessed = append(s.unprocessed, w)
	}
}

// Write writes part of the buffered output. If the buffer is empty, it checks whether stdout was closed. It blocks for
// at most wait.
func (s *Sink) Write(wait time.Duration) error {
	var err error
	if s.text.Len() > 0 {
		var n int
		n, err = s.flow.Write(s.text.Bytes(), wait)
		s.text.Next(n)
	} else {
		err = s.flow.Watch(wait)
	}
	s.updateProgress(err == nil)
	if err != nil && !errors.Is(err, output.ErrStdoutClosed) {
		return fmt.Errorf("write: %w", err)
	}
	return err
}

// updateProgress records how far the downstream program has read. If the program has exited, its last read does not
// count as processed, because the program may have failed on it.
func (s *Sink) updateProgress(alive bool) {
	now := time.Now()
	switch read := s.flow.BytesRead(); {
	case !s.flow.HasReader():
		s.processed = read
	case read > s.read:
		s.processed, s.read, s.lastRead = s.read, read, now
	case alive && read == s.encoded && now.Sub(s.lastRead) >= processedDelay:
		s.processed = read
	}
}

// Drained reports whether all output has been processed, assuming that no more records are added. Without tracking, it
// is enough that all output has been written.
func (s *Sink) Drained() bool {
	if !s.track {
		return s.text.Len() == 0
	}
	s.updateProgress(true)
	allRead := s.text.Len() == 0 && (s.flow.BytesRead() == s.encoded || !output.BytesReadIsExact)
	if allRead && (s.Full() || time.Since(s.lastRead) >= ExitGrace) {
		s.processed = s.encoded
	}
	return s.processed == s.encoded
}

// TakeProcessed returns, for each partition, the last record that was processed since the previous call. The records
// have no key, value or headers.
func (s *Sink) TakeProcessed() map[client.TopicPartition]client.Record {
	last := make(map[client.TopicPartition]client.Record)
	n := 0
	for ; n < len(s.unprocessed) && s.unprocessed[n].end <= s.processed; n++ {
		r := s.unprocessed[n].Record
		last[client.TopicPartition{Topic: r.Topic, Partition: r.Partition}] = r
	}
	s.unprocessed = slices.Delete(s.unprocessed, 0, n)
	return last
}
