package lines

import (
	"bytes"
	"fmt"
	"unicode/utf8"

	"github.com/streamhouse/streamhouse/client"
)

// Every line of an export ends with the field more, which is false only in the last line of a complete export. Whether
// a line is the last is known only later, so the sink holds the newest one back.
//
// The first and the last line also count the records so far. The first thus reveals a missing start before an import
// writes anything. Tools such as DuckDB also need it, because they reject a field that appears only late in a file.
const (
	endOfObject = "}\n"
	endWithMore = `,"more":true}` + "\n"
	endOfExport = `,"more":false}` + "\n"
	countField  = `,"export_records":%d`
)

// export is the state of a sink that writes an export.
type export struct {
	topic string
	// line is the line that is held back, or empty. record is its record.
	line   bytes.Buffer
	record client.Record
	// released is the number of records before that line.
	released int64
}

// SetPartitions sets the topic's partition count, which each line of the format JSON states.
func (s *Sink) SetPartitions(partitions int32) { s.json.partitions = partitions }

// Export makes a sink with the format JSON write an export of a topic. The caller must call Complete or Release after
// the last record.
func (s *Sink) Export(topic string) { s.export = &export{topic: topic} }

// hold encodes a record of an export, and releases the one before it.
func (s *Sink) hold(r *client.Record) {
	s.Release()
	s.encode.record(&s.export.line, r)
	s.export.record = *r
}

// Release buffers the line that an export holds back, as one that is not the last.
func (s *Sink) Release() {
	if s.export != nil && s.export.line.Len() > 0 {
		s.endLine(endWithMore)
	}
}

// Complete buffers the last line of an export. If there was no record, that is a line without one.
func (s *Sink) Complete() {
	switch {
	case s.export == nil:
	case s.records > 0:
		s.endLine(endOfExport)
	default:
		writeJSONLine(&s.text, struct {
			Topic      string `json:"topic"`
			Partitions int32  `json:"topic_partitions"`
			Records    int64  `json:"export_records"`
			More       bool   `json:"more"`
		}{Topic: s.export.topic, Partitions: s.json.partitions})
		s.encoded = int64(s.text.Len())
	}
}

func (s *Sink) endLine(end string) {
	before := s.text.Len()
	s.text.Write(bytes.TrimSuffix(s.export.line.Bytes(), []byte(endOfObject)))
	if s.export.released++; s.export.released == 1 || end == endOfExport {
		fmt.Fprintf(&s.text, countField, s.export.released)
	}
	s.text.WriteString(end)
	s.export.line.Reset()
	s.noteBuffered(&s.export.record, s.text.Len()-before)
}

// checkExportable rejects a record that an export would change.
func checkExportable(r *client.Record) error {
	for _, h := range r.Headers {
		if !utf8.ValidString(h.Key) {
			return fmt.Errorf("partition %d, offset %d: the header name %.64q is not valid UTF-8, so it cannot be imported; "+
				"use -o json instead of --export to replace the invalid bytes", r.Partition, r.Offset, h.Key)
		}
	}
	return nil
}

// StartsExport reports whether a line is the first of an export.
func StartsExport(line []byte) bool {
	return bytes.HasPrefix(line, []byte(`{"topic":`)) && bytes.Contains(line, []byte(`,"export_records":`))
}
