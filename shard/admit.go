package shard

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/txn"
)

// rejectReason returns the reason why the leader rejects a batch before proposing it, or reason.None. These checks run
// on the leader because they read the cluster metadata, which Apply must not do. The view must come from admissionView.
//
// Apply accepts batches for a partition of a deleted topic until the sweep drops the partition. Without the first
// check, a node with stale metadata could forward a write for a recreated topic to the old partition, and the
// acknowledged records would be dropped with that partition.
//
// A recovery from the object store restores records but no producer state, so a batch would be stored twice if a
// producer resent its first batch. The second check therefore permanently rejects gRPC producer ids from before the
// recovery, and InitProducer assigns those producers a new id. Kafka producers are exempt, because they would keep
// their id after the rejection and could never write again. They are treated as new producers instead.
func (s *Shard) rejectReason(view *fsm.View, b *AppendBatch) reason.Reason {
	p, known := view.OpenPartition(b.PartitionID)
	if !known && view.PartitionClosed(b.PartitionID) {
		return reason.PartitionNotFound
	}
	if id := b.Data.ProducerID(); b.Rules == NativeRules && id >= 0 && id < view.FirstProducerID() {
		return reason.UnknownProducer
	}
	if known {
		if why := s.mirrorReason(view, p); why != reason.None {
			return why
		}
		// The producer's sequence belongs to the name, so it must not mix with the one that it has for the new name.
		if b.Topic != "" && view.RenamedFrom(p, b.Topic) {
			return reason.PartitionNotFound
		}
	}
	switch ref := b.Transaction; {
	case b.hasTerms() && view.FeatureLevel() < fsm.FeatureLevelTransactions:
		return reason.FeatureLevelTooLow
	case b.Data.Control() || b.Data.Transactional() != (ref != nil):
		return reason.InvalidTransactionState
	case ref == nil:
		return reason.None
	case ref.Producer.ID < 0 || ref.Producer != txn.Producer{ID: b.Data.ProducerID(), Epoch: b.Data.ProducerEpoch()} || txn.ValidateID(ref.ID) != nil:
		return reason.InvalidTransactionState
	case !s.mayOpenPart(b):
		return reason.TooManyTransactions
	default:
		return reason.None
	}
}

// rulesAt returns the rules with which a batch is logged at a feature level. Every replica must support them.
func (b *AppendBatch) rulesAt(level uint32) Rules {
	switch {
	case level < fsm.FeatureLevelKafkaRules:
		return NativeRules
	case level < fsm.FeatureLevelSafeguards && b.Rules == TrackedRules:
		return KafkaRules
	case level >= fsm.FeatureLevelSafeguards && b.Rules == NativeRules && b.Data.ProducerID() >= FirstKeyedProducerID:
		return TrackedRules // the write then counts toward a limit of its own
	default:
		return b.Rules
	}
}

// withRulesAt returns the batches with their rules at a feature level. It does not modify its argument.
func withRulesAt(level uint32, batches []AppendBatch) []AppendBatch {
	if !slices.ContainsFunc(batches, func(b AppendBatch) bool { return b.Rules != b.rulesAt(level) }) {
		return batches
	}
	batches = slices.Clone(batches)
	for i := range batches {
		batches[i].Rules = batches[i].rulesAt(level)
	}
	return batches
}

// asLogged returns the batches that a view has admitted as they are logged. It does not modify its argument.
func (s *Shard) asLogged(view *fsm.View, batches []AppendBatch) []AppendBatch {
	return s.fsm.withMetadataIndex(view, withRulesAt(view.FeatureLevel(), batches))
}

// appendAdmitted passes the batches that are not rejected to appendChecked. The result of a rejected batch is its
// rejection reason.
func (s *Shard) appendAdmitted(ctx context.Context, start time.Duration, batches []AppendBatch, durable bool) (wait func(context.Context) ([]AppendResult, error), err error) {
	view, err := s.admissionView(ctx, batches)
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(s.checkHere(view, batches), s.fsm.checkBacklog(batches)); err != nil {
		return nil, err
	}
	if !slices.ContainsFunc(batches, func(b AppendBatch) bool { return s.rejectReason(view, &b) != reason.None }) {
		return s.appendChecked(ctx, start, s.asLogged(view, batches), durable)
	}
	results := make([]AppendResult, len(batches))
	var admitted []AppendBatch
	var resultIndexes []int // the index in results of each admitted batch
	for i := range batches {
		if results[i].Reason = s.rejectReason(view, &batches[i]); results[i].Reason == reason.None {
			admitted, resultIndexes = append(admitted, batches[i]), append(resultIndexes, i)
		}
	}
	if len(admitted) == 0 {
		return func(context.Context) ([]AppendResult, error) { return results, nil }, nil
	}
	waitAdmitted, err := s.appendChecked(ctx, start, s.asLogged(view, admitted), durable)
	if err != nil {
		return nil, err
	}
	return func(ctx context.Context) ([]AppendResult, error) {
		admittedResults, err := waitAdmitted(ctx)
		if err != nil {
			return nil, err
		}
		for i, r := range admittedResults {
			results[resultIndexes[i]] = r
		}
		return results, nil
	}, nil
}
