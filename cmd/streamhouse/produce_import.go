package main

// An import into too few partitions must fail before it writes anything, so the input is surveyed first:
//
//   - A file is read twice.
//   - A pipe with an export is read once, because its first line states the partition count.
//   - Any other pipe is saved in a temporary file, because only its last line may reveal the highest partition.

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/lines"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
	"github.com/streamhouse/streamhouse/fsm"
)

// maxTimestampYear is the last year that the client accepts in a timestamp.
const maxTimestampYear = 9999

// applyImport rejects the flags that conflict with --import, and selects its input format.
func (f *produceFlags) applyImport(cmd *cobra.Command) error {
	if !f.imports {
		return nil
	}
	for _, name := range []string{"partition", "expected-offset", "key", "key-separator"} {
		if cmd.Flags().Changed(name) {
			return usagef("--import cannot be combined with --%s, because the input contains the partitions and the keys", name)
		}
	}
	if cmd.Flags().Changed("input") && f.input != inputJSON {
		return usagef("--import cannot be combined with --input %s, because an export is JSON", f.input)
	}
	f.input = inputJSON
	return nil
}

// survey is what an import has learned about its input before the first write.
type survey struct {
	// partitions is the number of partitions that the input needs.
	partitions int64
	// largestBytes is the size of the largest record, which is in largestLine.
	largestBytes int
	largestLine  int64
	// keylessLine is the first line without a key, or 0.
	keylessLine int64
	// reader returns the input from its first record on.
	reader *lines.Reader
	// spool is the temporary file, or nil.
	spool *os.File
}

func (s *survey) close() {
	if s.spool != nil {
		_ = s.spool.Close() // its content is no longer needed
	}
}

// prepareImport verifies that the input fits the topic, and then creates the topic if --create is set. The caller must
// close the result.
func (a *app) prepareImport(ctx context.Context, j *produceJob, admin *client.Admin, in input) (*survey, error) {
	err := j.describeTopic(ctx, admin) // It comes first, so that a wrong name or address fails before a long survey.
	partitions, subject := len(j.described.Partitions), "topic "+j.topic+" has"
	switch missing := errors.Is(err, client.ErrTopicNotFound); {
	case missing && j.create > 0:
		partitions, subject = int(j.create), "--create is"
	case missing:
		return nil, fmt.Errorf("%w; create it with as many partitions as the exported topic, or add --create", err)
	case err != nil:
		return nil, err
	}
	s := &survey{}
	if _, err := interruptible(ctx, func() (string, error) { return "", s.read(j, in) }); err != nil {
		return nil, fmt.Errorf("nothing was written: %w", err)
	}
	if s.partitions > int64(partitions) {
		err = fmt.Errorf("nothing was written: the input needs %s, but %s %d; use a topic with %d partitions, "+
			"or --input json instead of --import to choose new partitions by key",
			output.Count(s.partitions, "partition"), subject, partitions, s.partitions)
	} else {
		err = a.checkImportTopic(ctx, j, admin, s)
	}
	if err != nil {
		s.close()
		return nil, err
	}
	if s.partitions == 0 {
		a.logf("warning: the input is empty; if another command produces it, check whether that command has failed")
	}
	j.placement.surveyed = s.partitions
	return s, nil
}

func (j *produceJob) describeTopic(ctx context.Context, admin *client.Admin) (err error) {
	ctx, cancel := context.WithTimeout(ctx, j.conn.timeout)
	defer cancel()
	j.described, err = admin.DescribeTopic(ctx, j.topic)
	return err
}

// checkImportTopic creates the topic if necessary, and compares its configs with the survey.
func (a *app) checkImportTopic(ctx context.Context, j *produceJob, admin *client.Admin, s *survey) error {
	if err := a.checkProduce(ctx, j, admin); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, j.conn.timeout)
	defer cancel()
	limit, err := admin.MaxRecordBytes(ctx, j.topic)
	if err != nil {
		return err
	}
	if limit > 0 && s.largestBytes > limit {
		return fmt.Errorf("nothing was written: line %d is a record of %d bytes, but topic %s accepts at most %d; "+
			"raise its max.message.bytes, or --max-record-bytes of the nodes", s.largestLine, s.largestBytes, j.topic, limit)
	}
	config := (&fsm.Topic{Config: j.described.Config}).EffectiveConfig()
	if config.Compacted && s.keylessLine > 0 {
		return fmt.Errorf("nothing was written: line %d has no key, but topic %s requires one, because it is compacted", s.keylessLine, j.topic)
	}
	if config.AppendTime {
		a.logf("warning: topic %s replaces the timestamps of the records, because its %s is LogAppendTime", j.topic, fsm.ConfigTimestampType)
	}
	return nil
}

// read surveys the input. It leaves no temporary file open if it fails.
func (s *survey) read(j *produceJob, in input) error {
	if f, ok := in.Reader.(*os.File); ok && in.size > 0 {
		return s.readFile(j, f, 0)
	}
	s.reader = j.newReader(in)
	line, origin, err := s.next(j, s.reader)
	if errors.Is(err, io.EOF) {
		s.reader = j.newReader(io.MultiReader()) // A terminal would wait for more input.
		return nil
	}
	if err != nil {
		return err
	}
	s.reader.Unread(line)
	if origin.Partitions > 0 {
		return nil
	}
	if err = s.save(); err != nil {
		err = fmt.Errorf("save the input to check its partitions: %w; set TMPDIR, or use consume --export, which needs no such file", err)
	} else {
		err = s.readFile(j, s.spool, s.reader.Number)
	}
	if err != nil {
		s.close()
	}
	return err
}

// save copies the rest of the input to a temporary file, and rewinds that file.
func (s *survey) save() (err error) {
	if s.spool, err = os.CreateTemp("", "streamhouse-import-"); err != nil {
		return err
	}
	if err := os.Remove(s.spool.Name()); err != nil { // Without a name, the records cannot outlive the process.
		return err
	}
	if _, err := s.reader.WriteTo(s.spool); err != nil {
		return err
	}
	_, err = s.spool.Seek(0, io.SeekStart)
	return err
}

// readFile surveys a file from its current position on, and returns to that position. skipped is the number of lines
// that came before it.
func (s *survey) readFile(j *produceJob, f *os.File, skipped int64) error {
	start, err := f.Seek(0, io.SeekCurrent)
	if err != nil {
		return err
	}
	scan := j.newReader(f)
	for scan.Number = skipped; err == nil; {
		_, _, err = s.next(j, scan)
	}
	if !errors.Is(err, io.EOF) {
		return err
	}
	s.reader = j.newReader(f)
	s.reader.Number = skipped
	_, err = f.Seek(start, io.SeekStart)
	return err
}

// next adds the next record to the survey, and returns its line. It returns io.EOF at the end of the input.
func (s *survey) next(j *produceJob, in *lines.Reader) (line []byte, origin lines.Origin, err error) {
	var r *client.Record
	for err = lines.ErrBlank; errors.Is(err, lines.ErrBlank); {
		if line, err = in.Next(); err == nil {
			r, origin, err = j.encoders.ParseRecord(line, in.Number)
		}
	}
	if errors.Is(err, lines.ErrNoRecord) {
		s.partitions = max(s.partitions, origin.Partitions)
		return line, origin, nil
	}
	if err != nil {
		return nil, origin, err
	}
	required, err := requiredPartitions(origin, in.Number)
	if err != nil {
		return nil, origin, err
	}
	if at := r.Timestamp.UTC(); !at.IsZero() && (at.UnixMilli() < 0 || at.Year() > maxTimestampYear) {
		problem := fmt.Sprintf("has the timestamp %d; expected a time from 1970 to %d", at.UnixMilli(), maxTimestampYear)
		return nil, origin, &lines.InvalidError{Line: in.Number, Problem: problem}
	}
	s.partitions = max(s.partitions, required)
	if r.Key == nil && s.keylessLine == 0 {
		s.keylessLine = in.Number
	}
	size := len(r.Key) + len(r.Value)
	for _, h := range r.Headers {
		size += len(h.Key) + len(h.Value)
	}
	if size > s.largestBytes {
		s.largestBytes, s.largestLine = size, in.Number
	}
	return line, origin, nil
}
