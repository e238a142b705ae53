package main

import (
	"encoding/json"
	"errors"
	"io"

	"github.com/spf13/cobra"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/lines"
)

// applyImport rejects the flags that conflict with a copy, and selects the input format of --import.
func (f *produceFlags) applyImport(cmd *cobra.Command) error {
	changed := cmd.Flags().Changed
	if f.imports {
		for _, name := range []string{"partition", "expected-offset", "key", "key-separator"} {
			if changed(name) {
				return usagef("--import cannot be combined with --%s, because the input contains the partitions and the keys", name)
			}
		}
		if changed("input") && f.input != inputJSON {
			return usagef("--import cannot be combined with --input %s, because an export is JSON", f.input)
		}
		f.input = inputJSON
	}
	switch {
	case f.partial && f.input != inputJSON:
		return usagef("--partial requires --import or --input json")
	case f.repartition && f.input != inputJSON:
		return usagef("--repartition requires --import or --input json")
	case f.repartition && changed("partition"):
		return usagef("--repartition cannot be combined with --partition, because it chooses the partitions by key")
	default:
		return nil
	}
}

// copiedRecord converts a line of JSON to a record, and sets the record's partition.
func (j *produceJob) copiedRecord(line []byte, in *lines.Reader) (r *client.Record, err error) {
	r, j.origin, err = j.encoders.ParseRecord(line, in.Number)
	switch {
	case errors.Is(err, lines.ErrBlank):
		return nil, err
	case err != nil && in.Unterminated && j.sequence.Open() && !json.Valid(line):
		if j.sequence.Partial {
			j.logf("skipped line %d, in the middle of which the export ends", in.Number)
		}
		return nil, lines.ErrBlank // The sequence lacks its end, which endInput reports.
	case err != nil && !errors.Is(err, lines.ErrNoRecord):
		return nil, err
	}
	if err := j.sequence.Add(j.origin, r != nil, in.Number); err != nil {
		return nil, err
	}
	if r == nil {
		return nil, lines.ErrBlank
	}
	if j.placement.Exact && r.Timestamp.IsZero() && !j.notedMissingTime {
		j.notedMissingTime = true
		j.logf("line %d has no timestamp; such records get the current time", in.Number)
	}
	return r, j.placement.Place(r, j.origin, in.Number)
}

// endInput returns io.EOF, unless the input as a whole is not what the command needs.
func (j *produceJob) endInput() error {
	if err := errors.Join(j.sequence.End(), j.placement.End()); err != nil {
		return err
	}
	return io.EOF
}

// checkNotEmpty rejects an import that has read all of its input and found nothing. Even an empty topic exports a line.
func (j *produceJob) checkNotEmpty() error {
	if j.placement.Exact && !j.sequence.Partial && j.sequence.Empty() {
		return errors.New("the input is empty, so the export has probably failed; to accept an empty input, add --partial")
	}
	return nil
}
