package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/clienterr"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/lines"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/serde"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/tally"
)

type produceFlags struct {
	connection

	key, separator, acks, input, file string
	headers                           []string
	partition, create                 int32
	expectedOffset                    int64
	delay                             time.Duration
	idempotencyKey                    string
	imports, partial, repartition     bool
	keySchema, valueSchema            serde.Choice
}

// The values of --input.
const (
	inputLines = "lines"
	inputJSON  = "json"
	inputWhole = "whole"
)

// jsonBufferBytes is the producer's buffer for JSON input. The default is just too small for the largest record.
const jsonBufferBytes = 33 << 20

func (a *app) produceCommand() *cobra.Command {
	var f produceFlags
	cmd := &cobra.Command{
		Use:   "produce TOPIC",
		Short: "Produce records to a topic",
		Long: `Produce each line of stdin or a file as one record.

Lines end with LF, and all other bytes are preserved. If the last line has no LF, its record
gets the header streamhouse.unended-line, so that "consume -o value" reproduces the file
byte for byte. The producer is idempotent, so a retry never stores a record twice.

A file is checked completely before the first write. From a pipe, the command writes the
lines before an invalid one, and then fails.

With --input json, each line is a record in the format of "consume -o json" or of the console,
including its partition, key, headers and timestamp. A line without a partition gets one by its
key. A key without a value is a tombstone. Blank lines and a byte order mark are skipped. A
line with an unknown or duplicate field, or with invalid UTF-8, is invalid. To store the lines
of any other JSON Lines file unchanged, keep the default, --input lines.

To copy a topic, pass the output of "consume --export" to --import, which is like --input json,
but requires a partition in every line, and rejects an empty input. Both fail if an export lacks
a line, unless you add --partial. Both reject keys from a topic with another number of
partitions, because producers would then send a key to another partition than its copied
records. --input json also rejects a key that no common client would put in its line's
partition. With --repartition, the keys select new partitions, as in the Go and Java clients.
A client that is based on librdkafka needs partitioner=murmur2_random to agree.

With --input whole, the entire input is one record.

With --value-subject, each value is JSON, and is encoded with a schema of that subject and
prefixed with the schema's ID. --key-subject does the same for keys. A line that does not
match the schema is invalid, and the error names the field.

With --delay, each record gets the header streamhouse-deliver-at, and queues hold it back until
then. All other consumers see it immediately. The command writes nothing if a queue of the
topic has no delays, or if the due time is too late for the topic. The same applies to a due
time in --header.

With --expected-offset, all records are written as one batch, and only if the first one gets
that offset. Otherwise nothing is written, and the error names the partition's log end
offset. With --idempotency-key, repeating a command that succeeded succeeds again.`,
		Example: `  streamhouse produce events --file app.log
  seq 1000 | streamhouse produce events --create 3
  echo 'user-7:signed in' | streamhouse produce events --key-separator :
  streamhouse consume events --export | streamhouse produce copy --import --create 3
  streamhouse produce reports --input whole -H type=json --file report.json
  streamhouse produce orders --value-subject orders-value --file orders.jsonl
  echo paid | streamhouse produce order-7 --partition 0 --expected-offset 3`,
		Args: exactArgs("TOPIC"),
		RunE: a.runE(func(ctx context.Context, cmd *cobra.Command, args []string) error {
			f.partial = a.isSet("partial")
			job, err := f.job(cmd, args[0])
			if err != nil {
				return err
			}
			return a.produce(ctx, job)
		}),
	}
	f.flags(cmd, output.Table, 2*time.Minute, "fail if a record is not acknowledged within this time")
	fl := cmd.Flags()
	fl.StringVar(&f.key, "key", "", "key for all records; an empty key is different from no key")
	fl.StringVar(&f.separator, "key-separator", "", "`text` that separates key and value, such as : or \\t; every line must contain it")
	fl.StringArrayVarP(&f.headers, "header", "H", nil, "add the header `NAME=VALUE` to all records; can be repeated")
	wordFlag(fl, &f.input, "input", inputLines, "input format: `lines`, json (one object per line), or whole (one record)")
	fl.BoolVar(&f.imports, "import", false, "read the output of consume --export, and keep each record in its partition; implies --input json")
	fl.BoolVar(&f.repartition, "repartition", false, "ignore the partitions of JSON input, and choose new ones by key")
	numberFlag(fl, &f.partition, "partition", "p", 0, "partition for all records (default: chosen by key; records without a key are spread out)")
	numberFlag(fl, &f.create, "create", "", 0, "create the topic with this many `partitions` if it does not exist (default: fail)")
	wordFlag(fl, &f.acks, "acks", "quorum", "when to acknowledge a write: `quorum` (on disk on a majority of replicas) or durable (in the object store)")
	numberFlag(fl, &f.expectedOffset, "expected-offset", "", 0, "write only if the partition ends at this `offset`; requires --partition (default: no condition)")
	fl.StringVar(&f.idempotencyKey, "idempotency-key", "", "`text` that identifies this writer, so that a conditional write can be repeated")
	durationFlag(fl, &f.delay, "delay", 0, "how long queues hold each record back")
	schemaChoiceFlags(fl, "key", &f.keySchema)
	schemaChoiceFlags(fl, "value", &f.valueSchema)
	avroBytesFlag(fl, &f.valueSchema.AvroBytes, "bare")
	fl.StringVar(&f.file, "file", "-", "file to read; - is stdin")
	cmd.MarkFlagsMutuallyExclusive("key", "key-separator")
	return cmd
}

// produceJob is a validated produce command line.
type produceJob struct {
	conn      *connection
	topic     string
	acks      client.Acks
	keying    lines.KeySpec
	partition *int32
	create    int32
	file      string
	input     string
	// inputIsExplicit is false if input is only the default.
	inputIsExplicit bool
	// described is the topic as the cluster has described it. It is empty until then.
	described client.Topic
	// placement and sequence check the lines of JSON input. line is the last one that was read, and origin describes it.
	placement        lines.Placement
	sequence         lines.Sequence
	line             []byte
	origin           lines.Origin
	notedMissingTime bool
	// condition is nil unless the write is conditional.
	condition *client.ConditionalWrite
	// encoders is loaded from keySchema and valueSchema once the cluster is connected.
	keySchema, valueSchema serde.Choice
	encoders               lines.Encoders
	// headers are added to every record.
	headers []client.Header
	delay   time.Duration
	// dueTimes is nil during the survey, and if the flags set the due time.
	dueTimes *dueTimeCheck
	logf     func(format string, args ...any)
}

func (f *produceFlags) job(cmd *cobra.Command, topic string) (*produceJob, error) {
	if err := f.applyImport(cmd); err != nil {
		return nil, err
	}
	j := &produceJob{
		conn: &f.connection, topic: topic, file: f.file, create: f.create, acks: client.Acks(f.acks), delay: f.delay,
		keying: lines.KeySpec{Separator: lines.Unescape(f.separator)}, input: f.input, keySchema: f.keySchema, valueSchema: f.valueSchema,
		placement: lines.Placement{Exact: f.imports, Ignore: f.repartition || cmd.Flags().Changed("partition")},
		sequence:  lines.Sequence{Partial: f.partial}, inputIsExplicit: cmd.Flags().Changed("input"),
	}
	if !slices.Contains([]string{inputLines, inputJSON, inputWhole}, f.input) {
		return nil, usagef("--input %q: must be lines, json or whole", f.input)
	}
	if f.input == inputJSON && (f.separator != "" || cmd.Flags().Changed("key")) {
		return nil, usagef("--input json cannot be combined with --key or --key-separator, because the input contains the keys")
	}
	for _, h := range f.headers {
		name, value, ok := strings.Cut(h, "=")
		if !ok || name == "" {
			return nil, usagef("--header %q: must be NAME=VALUE", h)
		}
		j.headers = append(j.headers, client.Header{Key: name, Value: []byte(value)})
	}
	if f.delay < 0 {
		return nil, usagef("--delay %s: must not be negative", f.delay)
	}
	if f.delay > 0 && f.idempotencyKey != "" {
		return nil, usagef("--delay cannot be combined with --idempotency-key, because each run would write another due time; "+
			"use --header %s=MILLISECONDS", client.DeliverAtHeader)
	}
	if j.acks != client.AcksQuorum && j.acks != client.AcksDurable {
		return nil, usagef("--acks %q: must be quorum or durable", f.acks)
	}
	if cmd.Flags().Changed("key") {
		j.keying.Key = &f.key
	}
	if cmd.Flags().Changed("key-separator") && f.separator == "" {
		return nil, usagef("--key-separator: must not be empty")
	}
	if cmd.Flags().Changed("create") && f.create < 1 {
		return nil, usagef("--create %d: must be 1 or more", f.create)
	}
	if cmd.Flags().Changed("partition") {
		j.partition = &f.partition
	}
	if err := f.checkSchemaFlags(cmd); err != nil {
		return nil, err
	}
	var err error
	j.condition, err = f.condition(cmd, topic)
	return j, err
}

func (j *produceJob) producerConfig() client.ProducerConfig {
	cfg := client.ProducerConfig{Acks: j.acks, DeliveryTimeout: j.conn.timeout}
	if j.input == inputJSON {
		cfg.Partitioner, cfg.BufferBytes = lines.Partitioner, jsonBufferBytes
	}
	if j.partition != nil {
		cfg.Partitioner = client.Manual
	}
	return cfg
}

func (a *app) produce(ctx context.Context, job *produceJob) error {
	in, err := a.openInput(job.file)
	if err != nil {
		return err
	}
	defer func() { _ = in.Close() }() // the input is read-only
	return job.conn.withClient(ctx, a, job.conn.requestTimeout(), func(cl *client.Client) error { return a.produceFrom(ctx, cl, job, in) })
}

func (a *app) produceFrom(ctx context.Context, cl *client.Client, job *produceJob, in input) error {
	if err := job.loadSchemas(ctx, client.NewAdmin(cl)); err != nil {
		return err
	}
	job.logf = a.logf
	checked, err := a.prepareInput(ctx, job, client.NewAdmin(cl), in)
	if err != nil {
		return err
	}
	defer checked.close()
	reader := checked.reader
	if err := a.checkDueTimes(ctx, job, client.NewAdmin(cl), checked.delayed); err != nil {
		return err
	}
	if job.condition != nil {
		return a.produceConditional(ctx, job, cl, reader)
	}
	p, err := client.NewProducer(cl, job.producerConfig())
	if err != nil {
		return err
	}
	t := tally.New(job.topic)
	if output.IsTerminal(a.stderr) && !output.IsTerminal(in.Reader) {
		t.Progress = output.NewProgress(a.stderr, in.size, time.Now())
	}
	start := time.Now()
	err = job.produceAll(ctx, p, reader, t)
	t.Progress.Clear()
	r, unknownOutcomes := t.Sum()
	r.Seconds = time.Since(start).Seconds()
	reportErr := a.reportProduce(job.conn.format, r, unknownOutcomes)
	if invalidErr, ok := errors.AsType[*lines.InvalidError](err); ok && r.Records > 0 && r.Unacknowledged == 0 {
		a.logf("the lines before line %d were written; resume at that line to avoid duplicates", invalidErr.Line)
	}
	if errors.Is(err, lines.ErrIncomplete) && r.Records > 0 {
		a.logf("topic %s now has a part of the export; importing it again would store that part twice", job.topic)
	}
	return errors.Join(err, reportErr)
}

// checkProduce verifies that the topic and the partition exist. It creates the topic if --create is set.
func (a *app) checkProduce(ctx context.Context, j *produceJob, admin *client.Admin) (err error) {
	ctx, cancel := context.WithTimeout(ctx, j.conn.timeout)
	defer cancel()
	defer a.noteIfSlow(ctx, "find or create topic "+j.topic)()
	if j.described.Name == "" { // A survey has already described a topic that exists.
		if j.described, err = a.ensureTopic(ctx, admin, j.topic, j.create); err != nil {
			return err
		}
	}
	n := len(j.described.Partitions)
	if j.create > 0 && n != int(j.create) {
		a.logf("topic %s already exists with %s", j.topic, output.Count(n, "partition"))
	}
	if j.partition != nil && (*j.partition < 0 || int(*j.partition) >= n) {
		return clienterr.NoPartition(j.topic, *j.partition, n)
	}
	return nil
}

func (j *produceJob) newReader(in io.Reader) *lines.Reader {
	r := lines.NewReader(in)
	if j.input == inputJSON {
		r.Limit = lines.MaxJSONBytes
	}
	return r
}

// produceAll produces all lines and waits until they are acknowledged, one of them fails, or ctx is done. If it stops
// early, it abandons the goroutine that reads the input, because a blocked read cannot be interrupted. This is safe,
// because the closed producer rejects further records.
func (j *produceJob) produceAll(ctx context.Context, p *client.Producer, in *lines.Reader, t *tally.Tally) error {
	runCtx, stop := context.WithCancel(ctx)
	defer stop()
	t.Stop = stop
	readErrs := make(chan error, 1)
	go func() { readErrs <- j.sendLines(runCtx, p, in, t) }()
	var err error
	select {
	case err = <-readErrs:
		if runCtx.Err() == nil { // flush even after an invalid line, so that the earlier lines are written
			_ = p.Flush(runCtx) // the tally records failures
		}
	case <-runCtx.Done():
	}
	t.End()
	canceledCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	cancel()
	_ = p.Close(canceledCtx) // the tally records failures
	t.Close()
	if failure := t.Failure(); failure != nil {
		return failure
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return err
}

// sendLines passes lines to the producer until the input ends.
func (j *produceJob) sendLines(ctx context.Context, p *client.Producer, in *lines.Reader, t *tally.Tally) error {
	for {
		r, err := j.nextRecord(in)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		err = t.Submit(in.Number, func(promise client.Promise) error { return p.Produce(ctx, r, promise) })
		if err != nil {
			return err
		}
	}
}

// nextRecord returns the next record of the input, or io.EOF. The record is valid until the next call.
func (j *produceJob) nextRecord(in *lines.Reader) (*client.Record, error) {
	next := in.Next
	if j.input == inputWhole {
		next = in.ReadAll
	}
	for {
		line, err := next()
		if errors.Is(err, io.EOF) {
			return nil, j.endInput()
		}
		if err != nil {
			return nil, err
		}
		j.line = line
		r, err := j.record(line, in)
		if errors.Is(err, lines.ErrBlank) {
			continue
		}
		if err != nil {
			return nil, err
		}
		r.Topic = j.topic
		r.Headers = append(r.Headers, j.headers...)
		if j.delay > 0 { // A copied record may already have a due time.
			r.Headers = slices.DeleteFunc(r.Headers, func(h client.Header) bool { return h.Key == client.DeliverAtHeader })
			r.Headers = append(r.Headers, client.DeliverAt(time.Now().Add(j.delay)))
		}
		if j.dueTimes != nil {
			if err := j.dueTimes.check(r.Headers); err != nil {
				return nil, &lines.InvalidError{Line: in.Number, Problem: "is not due yet, but " + err.Error()}
			}
		}
		if j.partition != nil {
			r.Partition = *j.partition
		}
		return r, nil
	}
}

// record converts a line to a record. The record shares the line's memory.
func (j *produceJob) record(line []byte, in *lines.Reader) (*client.Record, error) {
	if j.input == inputJSON {
		return j.copiedRecord(line, in)
	}
	if j.encoders.Any() {
		return j.encoders.Record(j.keying, line, in.Number)
	}
	if in.Number == 1 && j.input == inputLines {
		if err := lines.CheckFirstLine(line); err != nil {
			return nil, err
		}
		if !j.inputIsExplicit && lines.StartsExport(line) {
			return nil, errors.New("the input is an export; add --import to copy its records, or --input lines to store its lines as values")
		}
		if j.keying.Separator != "" { // The mark would make the first key differ from its later occurrences.
			line = bytes.TrimPrefix(line, []byte("\ufeff"))
		}
	}
	if in.Number == 1 {
		if warning := lines.EncodingWarning(line); warning != "" {
			j.logf("%s", warning)
		}
	}
	r, err := j.keying.Record(line, in.Number)
	if err == nil && in.Unterminated && j.input == inputLines {
		lines.MarkUnterminated(r)
	}
	return r, err
}

func (a *app) reportProduce(f output.Format, r tally.Result, unknownOutcomes int) error {
	var parts []string
	for _, p := range r.Partitions {
		if p.FirstOffset >= 0 {
			parts = append(parts, fmt.Sprintf("partition %d: offsets %d to %d", p.Partition, p.FirstOffset, p.LastOffset))
		}
	}
	partitionSummary := ""
	if len(parts) > 0 && len(parts) <= 4 {
		partitionSummary = "; " + strings.Join(parts, ", ")
	} else if len(parts) > 4 {
		partitionSummary = fmt.Sprintf("; %d partitions", len(parts))
	}
	secs := max(r.Seconds, 1e-6)
	a.logf("produced %d %s (%s) to %s in %.2f s: %.0f records/s, %s/s%s", r.Records, output.Plural(r.Records, "record"), output.Bytes(r.Bytes), r.Topic,
		r.Seconds, float64(r.Records)/secs, output.Bytes(int64(float64(r.Bytes)/secs)), partitionSummary)
	subject := "records were"
	if r.Unacknowledged == 1 {
		subject = "record was"
	}
	if r.Unacknowledged > 0 && unknownOutcomes == 0 {
		a.logf("%d %s not acknowledged and not written", r.Unacknowledged, subject)
	} else if r.Unacknowledged > 0 {
		a.logf("%d %s not acknowledged and may or may not have been written", r.Unacknowledged, subject)
	}
	if f == output.JSON {
		return output.WriteJSON(a.stdout, r)
	}
	return nil
}
