package lines

import (
	"errors"
	"fmt"

	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
)

// ErrIncomplete is returned for an export that lacks some of its lines.
var ErrIncomplete = errors.New("the export is incomplete")

const advisePartial = "if you have filtered or reordered it, or want the records that it has, add --partial"

// Sequence checks that each export in a series of lines is complete and in order. An export is a run of lines with
// Origin.More, followed by one with Origin.Last. Exports can follow each other, and lines that have neither mark.
type Sequence struct {
	// Partial accepts any series of lines.
	Partial bool
	// Backward is set once a record of the HTTP API has followed a newer one of its partition.
	Backward bool

	last     Origin
	lastLine int64
	// records is the number of records in the latest export.
	records int64
	// offsets has the latest offset of each partition since the last export ended.
	offsets map[int64]int64
}

// Add checks the next line that is not blank.
func (s *Sequence) Add(o Origin, isRecord bool, line int64) error {
	previous, seen := s.offsets[o.Partition]
	backward := seen && o.HasPartition && o.HasOffset && o.Offset <= previous
	s.Backward = s.Backward || backward && o.FromAPI && s.last.FromAPI
	if s.Open() && !s.Partial {
		switch {
		case !o.More && !o.Last, o.Topic != s.last.Topic, o.Partitions < s.last.Partitions:
			return fmt.Errorf("%w: it stops at line %d, and line %d belongs to another one; %s", ErrIncomplete, s.lastLine, line, advisePartial)
		case backward:
			return fmt.Errorf("%w or out of order: line %d has offset %d of partition %d, which follows offset %d; %s",
				ErrIncomplete, line, o.Offset, o.Partition, previous, advisePartial)
		}
	}
	if !s.Open() && (o.More || o.Last) {
		if o.More && o.Records != 1 && !s.Partial {
			return fmt.Errorf(`%w: it starts with line %d, which lacks "export_records":1; %s`, ErrIncomplete, line, advisePartial)
		}
		clear(s.offsets)
		s.records = 0
	}
	if isRecord {
		s.records++
	}
	if o.Last && o.HasRecords && o.Records != s.records && !s.Partial {
		return fmt.Errorf("%w or changed: line %d ends an export of %s, but the input has %d of them; %s",
			ErrIncomplete, line, output.Count(o.Records, "record"), s.records, advisePartial)
	}
	if o.HasPartition && o.HasOffset && (o.More || o.FromAPI) {
		if s.offsets == nil {
			s.offsets = make(map[int64]int64)
		}
		s.offsets[o.Partition] = o.Offset
	}
	s.last, s.lastLine = o, line
	return nil
}

// Open reports whether an export has started and not ended.
func (s *Sequence) Open() bool { return s.last.More }

// Empty reports whether no line was added.
func (s *Sequence) Empty() bool { return s.lastLine == 0 }

// End checks that the series can end here.
func (s *Sequence) End() error {
	if s.Open() && !s.Partial {
		return fmt.Errorf(`%w: it ends with line %d, which has "more":true; %s`, ErrIncomplete, s.lastLine, advisePartial)
	}
	return nil
}
