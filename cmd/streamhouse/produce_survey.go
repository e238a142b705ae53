package main

// A command that is bound to fail should write nothing, so the input is surveyed before the first write:
//
//   - A file is read twice.
//   - Of a pipe with JSON, the first record is checked, which states the partition count.
//   - If that record does not decide whether the input fits the topic, an import saves the pipe in a temporary file.
//     --input json does so only for the console's records, because another pipe may never end. Of other records that
//     keep their partitions, it checks a preview.

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/lines"
	"github.com/streamhouse/streamhouse/fsm"
)

// maxTimestampYear is the last year that the client accepts in a timestamp.
const maxTimestampYear = 9999

// The limits of the preview of a pipe. A live pipe is delayed once by the timeout.
const (
	previewBytes   = 16 << 20
	previewTimeout = 2 * time.Second
)

// survey is what the command has learned about its input before the first write.
type survey struct {
	// largestBytes is the size of the largest record, which is in largestLine.
	largestBytes int
	largestLine  int64
	// keylessLine is the first line without a key, or 0.
	keylessLine int64
	// delayed is set if a record has a due time in the future.
	delayed bool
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

// prepareInput verifies that the input fits the topic, and then creates the topic if --create is set. The caller must
// close the result.
func (a *app) prepareInput(ctx context.Context, j *produceJob, admin *client.Admin, in input) (*survey, error) {
	if j.input != inputJSON && in.size == 0 {
		return &survey{reader: j.newReader(in)}, a.checkProduce(ctx, j, admin)
	}
	err := a.describeTarget(ctx, j, admin) // It comes first, so that a wrong name or address fails before a long survey.
	j.placement.Partitions, j.placement.Target = int32(len(j.described.Partitions)), "topic "+j.topic+" has"
	switch missing := errors.Is(err, client.ErrTopicNotFound); {
	case missing && j.create > 0:
		j.placement.Partitions, j.placement.Target = j.create, "--create is"
	case missing && j.placement.Exact:
		return nil, fmt.Errorf("%w; create it with as many partitions as the exported topic, or add --create", err)
	case err != nil:
		return nil, err
	}
	s := &survey{}
	if _, err := interruptible(ctx, func() (string, error) { return "", s.read(j, in) }); err != nil {
		return nil, fmt.Errorf("nothing was written: %w", err)
	}
	if err := a.checkSurvey(ctx, j, admin, s); err != nil {
		s.close()
		return nil, err
	}
	// Another client may have created the topic in the meantime.
	j.placement.Partitions, j.placement.Target = int32(len(j.described.Partitions)), "topic "+j.topic+" has"
	return s, nil
}

func (a *app) describeTarget(ctx context.Context, j *produceJob, admin *client.Admin) (err error) {
	ctx, cancel := context.WithTimeout(ctx, j.conn.timeout)
	defer cancel()
	defer a.noteIfSlow(ctx, "find or create topic "+j.topic)()
	j.described, err = admin.DescribeTopic(ctx, j.topic)
	return err
}

// checkSurvey creates the topic if necessary, and compares its configs with the survey.
func (a *app) checkSurvey(ctx context.Context, j *produceJob, admin *client.Admin, s *survey) error {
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
	if config.AppendTime && j.placement.Exact {
		a.logf("topic %s replaces the timestamps of the records, because its %s is LogAppendTime", j.topic, fsm.ConfigTimestampType)
	}
	return nil
}

// trial returns a copy of a job that has not read anything yet. The copy can read the input without a side effect.
func (j *produceJob) trial() *produceJob {
	trial := *j
	trial.logf = func(string, ...any) {}
	return &trial
}

// read surveys the input. It leaves no temporary file open if it fails.
func (s *survey) read(j *produceJob, in input) error {
	if f, ok := in.Reader.(*os.File); ok && in.size > 0 {
		return s.readFile(j, f, 0)
	}
	s.reader = j.newReader(in)
	trial := j.trial()
	err := s.next(trial, s.reader)
	if errors.Is(err, io.EOF) {
		s.reader = j.newReader(io.MultiReader()) // A terminal would wait for more input.
		return trial.checkNotEmpty()
	}
	if err != nil {
		return err
	}
	s.reader.Unread(trial.line)
	if !j.placement.Exact && !trial.origin.FromAPI && j.placement.Keeps(trial.origin) {
		if err := s.scan(j.trial(), s.reader.Preview(previewBytes, previewTimeout)); !errors.Is(err, lines.ErrEndOfPreview) {
			return err
		}
	}
	undecided := j.placement.Exact && !j.placement.Ignore && trial.origin.Partitions != int64(j.placement.Partitions)
	if !undecided && !trial.origin.FromAPI {
		return nil
	}
	if err = s.save(); err != nil {
		err = fmt.Errorf("save the input to check its partitions: %w; set TMPDIR, or use --file", err)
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
	scan, trial := j.newReader(f), j.trial()
	scan.Number = skipped
	if err := s.scan(trial, scan); err != nil {
		return err
	}
	if err := trial.checkNotEmpty(); err != nil {
		return err
	}
	s.reader = j.newReader(f)
	s.reader.Number = skipped
	if _, err := f.Seek(start, io.SeekStart); err != nil || !trial.sequence.Backward {
		return err
	}
	// The console and the HTTP API can list the newest record first. In that order, a key would end with its oldest value.
	return s.reader.SortBy(func(line []byte) int64 {
		_, origin, _ := j.encoders.ParseRecord(line, 0) // The line has been checked.
		return origin.Offset
	})
}

// scan adds all remaining records to the survey.
func (s *survey) scan(trial *produceJob, in *lines.Reader) error {
	// Lines that are stored as they are differ only in their length, so only the longest so far can reveal anything new.
	plain := trial.input == inputLines && trial.keying.Separator == "" && !trial.encoders.Any()
	for longest := 0; ; {
		if err := s.next(trial, in); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		if plain {
			longest = max(longest, len(trial.line))
			in.SkipShort(longest)
		}
	}
}

// next adds the next record to the survey. It returns io.EOF at the end of the input.
func (s *survey) next(trial *produceJob, in *lines.Reader) error {
	r, err := trial.nextRecord(in)
	if err != nil {
		return err
	}
	if at := r.Timestamp.UTC(); !at.IsZero() && (at.UnixMilli() < 0 || at.Year() > maxTimestampYear) {
		problem := fmt.Sprintf("has the timestamp %d; expected a time from 1970 to %d", at.UnixMilli(), maxTimestampYear)
		return &lines.InvalidError{Line: in.Number, Problem: problem}
	}
	if r.Key == nil && s.keylessLine == 0 {
		s.keylessLine = in.Number
	}
	s.delayed = s.delayed || isDelayed(r.Headers)
	size := len(r.Key) + len(r.Value)
	for _, h := range r.Headers {
		size += len(h.Key) + len(h.Value)
	}
	if size > s.largestBytes {
		s.largestBytes, s.largestLine = size, in.Number
	}
	return nil
}
