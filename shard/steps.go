package shard

import (
	"context"
	"encoding/binary"
	"fmt"
	"slices"

	"go.opentelemetry.io/otel/trace"
	"google.golang.org/protobuf/proto"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/group"
	"github.com/streamhouse/streamhouse/shard/hosted"
	"github.com/streamhouse/streamhouse/shard/txn"
	"github.com/streamhouse/streamhouse/storage/record"
)

// An entry of kindSteps is an append entry with a prefix, which holds changes to hosted state machines and the
// terms under which batches are stored:
//
//	+----------------+------------------------+-----------------------------
//	| length, uint32 | ShardSteps (protobuf)  | batches, as in kindAppend ...
//	+----------------+------------------------+-----------------------------

// step is one change in an entry. It either belongs to a hosted.Stepper, or has a transaction's command, its marker or
// both. The shard applies the latter itself, because they change records, offsets and the transaction together.
type step struct {
	// position is the number of the entry's batches that precede the step. The step's own batches follow: first its
	// writes, and then one control batch for each partition of the marker.
	position, writes int
	command          *txn.Command
	// offsets are committed together with the writes, by a command with txn.OpCommit.
	offsets *group.Commit
	marker  *txn.Marker
	// The step of a hosted.Stepper is in encoded when it is proposed, and in hosted when it is applied.
	encoded *metav1.ShardStep
	hosted  *hosted.Step
}

// stepResult is the result of a step. The step of a hosted.Stepper sets only hosted and Rejection.
type stepResult struct {
	txn.Outcome
	hosted any
}

// batches returns the number of batches that belong to the step.
func (st *step) batches() int {
	if st.marker == nil {
		return st.writes
	}
	return st.writes + len(st.marker.Partitions)
}

func (st *step) proto() *metav1.ShardStep {
	if st.encoded != nil {
		return st.encoded
	}
	out := &metav1.ShardStep{Position: uint32(st.position), Writes: uint32(st.writes)} //nolint:gosec // both are below maxEntryItems
	if st.command != nil {
		out.Command = st.command.Proto()
	}
	if st.offsets != nil {
		kind, body := st.offsets.Encode()
		out.CommitKind, out.Commit = uint32(kind), body
	}
	if st.marker != nil {
		out.Marker = st.marker.Proto()
	}
	return out
}

func (s *state) decodeStep(in *metav1.ShardStep) (st step, err error) {
	st = step{position: int(in.GetPosition()), writes: int(in.GetWrites())}
	if in.GetCommand() != nil {
		cmd, err := txn.CommandFromProto(in.GetCommand())
		if err != nil {
			return st, fmt.Errorf("%w: %w", errEntryVersion, err)
		}
		st.command = &cmd
	}
	if in.GetCommitKind() != 0 {
		offsets, err := group.DecodeCommit(group.Kind(in.GetCommitKind()), in.GetCommit()) //nolint:gosec // encoded from a group.Kind
		if err != nil {
			return st, fmt.Errorf("%w: %w", errEntryCorrupt, err)
		}
		st.offsets = &offsets
	}
	if in.GetMarker() != nil {
		st.marker = new(txn.MarkerFromProto(in.GetMarker()))
	}
	if st.hosted, err = s.decodeHostedStep(in); err != nil {
		return st, fmt.Errorf("%w: %w", errEntryCorrupt, err)
	}
	if st.command == nil && st.marker == nil && st.hosted == nil {
		return st, fmt.Errorf("%w: a step has no known content", errEntryVersion)
	}
	return st, nil
}

// hasTerms reports whether the batch needs an entry of kindSteps.
func (b *AppendBatch) hasTerms() bool {
	return b.Transaction != nil || b.ExpectedOffset != nil || b.metadataIndex != 0
}

// encodeEntry returns an entry with the steps and a copy of the batches. The entry has kindAppend if possible, so that
// releases without transactions can apply it.
func encodeEntry(timeMs int64, steps []*metav1.ShardStep, batches []AppendBatch) ([]byte, error) {
	var terms []*metav1.ShardBatchTerms
	for i := range batches {
		if b := &batches[i]; b.hasTerms() {
			t := &metav1.ShardBatchTerms{Position: uint32(i), ExpectedOffset: b.ExpectedOffset, MetadataIndex: b.metadataIndex}
			if b.Transaction != nil {
				t.Transaction = b.Transaction.Proto()
			}
			terms = append(terms, t)
		}
	}
	if len(steps) == 0 && len(terms) == 0 {
		return encodeAppend(timeMs, batches...), nil
	}
	prefix, err := proto.MarshalOptions{}.MarshalAppend(append(appendHeader(nil, kindSteps, timeMs), 0, 0, 0, 0), &metav1.ShardSteps{Steps: steps, Terms: terms})
	if err != nil {
		return nil, fmt.Errorf("encode the steps of an entry: %w", err)
	}
	binary.BigEndian.PutUint32(prefix[entryHeaderBytes:], uint32(len(prefix)-entryHeaderBytes-4)) //nolint:gosec // an entry is far smaller than 4 GiB
	return joinBatches(prefix, batches), nil
}

// splitSteps splits the body of an entry of kindSteps into its protobuf and its batches.
func splitSteps(body []byte) (steps, batches []byte, err error) {
	if len(body) < 4 || uint64(binary.BigEndian.Uint32(body)) > uint64(len(body)-4) {
		return nil, nil, fmt.Errorf("%w: the steps are truncated", errEntryCorrupt)
	}
	end := 4 + int(binary.BigEndian.Uint32(body))
	return body[4:end], body[end:], nil
}

// entryBatch is a batch in a decoded entry. Its data aliases the entry.
type entryBatch struct {
	AppendBatch
	// position is the batch's index in the entry, and at is the index of its first byte.
	position, at int
}

// decodeSteps decodes the body of an entry of kindSteps. The batches of the steps exist and do not overlap.
func (s *state) decodeSteps(body []byte) (steps []step, batches []entryBatch, err error) {
	encoded, items, err := splitSteps(body)
	if err != nil {
		return nil, nil, err
	}
	in := &metav1.ShardSteps{}
	if err := proto.Unmarshal(encoded, in); err != nil {
		return nil, nil, fmt.Errorf("%w: decode steps: %w", errEntryCorrupt, err)
	}
	end := entryHeaderBytes + len(body) - len(items)
	err = eachAppendWithRules(items, func(i int, id uint64, b record.Batch, rules Rules) error {
		end += appendItemBytes + len(b)
		batches = append(batches, entryBatch{AppendBatch: AppendBatch{PartitionID: id, Data: b, Rules: rules}, position: i, at: end - len(b)})
		return nil
	})
	if err != nil {
		return nil, nil, err
	}
	for _, t := range in.GetTerms() {
		if int(t.GetPosition()) >= len(batches) {
			return nil, nil, fmt.Errorf("%w: terms refer to batch %d of %d", errEntryCorrupt, t.GetPosition(), len(batches))
		}
		b := &batches[t.GetPosition()]
		b.ExpectedOffset = t.ExpectedOffset //nolint:protogetter // nil differs from 0
		b.metadataIndex = t.GetMetadataIndex()
		if t.GetTransaction() != nil {
			b.Transaction = new(txn.RefFromProto(t.GetTransaction()))
		}
	}
	steps = make([]step, 0, len(in.GetSteps()))
	next := 0
	for i, encoded := range in.GetSteps() {
		st, err := s.decodeStep(encoded)
		if err != nil {
			return nil, nil, err
		}
		if st.position < next || st.position+st.batches() > len(batches) {
			return nil, nil, fmt.Errorf("%w: step %d refers to %d batches at position %d of %d", errEntryCorrupt, i, st.batches(), st.position, len(batches))
		}
		steps, next = append(steps, st), st.position+st.batches()
	}
	return steps, batches, nil
}

// proposeStep logs a step with its writes and control batches, in order with the shard's appends. Steps are small and
// must succeed while the log is full, so they may use the disk space that is reserved for consumer groups.
func (s *Shard) proposeStep(ctx context.Context, st *step, writes []AppendBatch) (stepResult, error) {
	if err := s.cfg.Budget.CheckGroups(); err != nil {
		return stepResult{}, err
	}
	start := monotonicNow()
	st.writes = len(writes)
	batches := slices.Clip(writes)
	if m := st.marker; m != nil {
		control := record.NewMarker(m.Producer.ID, m.Producer.Epoch, m.Commit, s.nowMs())
		for _, id := range m.Partitions {
			batches = append(batches, AppendBatch{PartitionID: id, Data: control})
		}
	}
	r, err := s.proposer.beginStep(st, batches)
	if err != nil {
		return stepResult{}, err
	}
	results, err := s.proposer.wait(ctx, r)
	if err != nil {
		return stepResult{}, s.withLeader(err)
	}
	for i := range r.counts {
		if results[i].Reason == reason.None && !results[i].Duplicate {
			r.counts[i].observeLatency(monotonicNow()-start, trace.SpanContextFromContext(ctx))
		}
	}
	return r.outcome, nil
}
