package kafka

import (
	"context"
	"regexp"
	"regexp/syntax"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/internal/pattern"
	"github.com/streamhouse/streamhouse/shard/txn"
)

// transactionStates are the states that Kafka accepts in a filter.
var transactionStates = []string{
	"Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort", "Dead", "PrepareEpochFence",
}

// listTransactions handles ListTransactions v0-v2 (KIP-664, KIP-994, KIP-1152). As in Kafka, a node lists the ids that
// it coordinates. The list is empty if the cluster does not support transactions yet.
func (c *requestContext) listTransactions(ctx context.Context, r *kmsg.ListTransactionsRequest) (kmsg.Response, error) {
	res := kmsg.NewPtrListTransactionsResponse()
	filter := transactionFilter{
		states: slices.Compact(slices.Sorted(slices.Values(r.StateFilters))), producerIDs: slices.Sorted(slices.Values(r.ProducerIDFilters)),
		minDurationMs: r.DurationFilterMillis, nowMs: time.Now().UnixMilli(),
	}
	for _, state := range filter.states {
		if !slices.Contains(transactionStates, state) {
			res.UnknownStateFilters = append(res.UnknownStateFilters, state)
		}
	}
	if pattern := stringOrEmpty(r.TransactionalIDPattern); pattern != "" {
		if filter.pattern = compileIDPattern(pattern); filter.pattern == nil {
			res.ErrorCode = codeInvalidRegex
			return res, nil
		}
	}
	if !c.transactionsEnabled() {
		return res, nil
	}
	states, err := c.admin.ListLocalTransactions(ctx)
	for i := 0; i < len(states) && err == nil; i++ {
		if s := &states[i]; filter.matches(s) {
			res.TransactionStates = append(res.TransactionStates, kmsg.ListTransactionsResponseTransactionState{
				TransactionalID: s.ID, ProducerID: s.Producer.ID, TransactionState: transactionState(s),
			})
		}
		err = ctx.Err() // a pattern can be slow
	}
	if err != nil { // this is the only code after which admin clients retry
		res.ErrorCode, res.TransactionStates = codeCoordinatorLoading, nil
	}
	return res, nil
}

// transactionFilter holds the filters of a request. An empty list, a nil pattern and a negative duration match every id.
type transactionFilter struct {
	states               []string // sorted
	producerIDs          []int64  // sorted
	pattern              *regexp.Regexp
	minDurationMs, nowMs int64
}

func (f *transactionFilter) matches(s *txn.State) bool {
	_, hasState := slices.BinarySearch(f.states, transactionState(s))
	_, hasProducer := slices.BinarySearch(f.producerIDs, s.Producer.ID)
	// Kafka also applies the duration to an id without an open transaction, and measures it from the start of the last
	// one. Only the end of that transaction is known here.
	sinceMs := s.Last.TimeMs
	if s.Open {
		sinceMs = s.StartedMs
	}
	return (hasState || len(f.states) == 0) && (hasProducer || len(f.producerIDs) == 0) &&
		(f.minDurationMs < 0 || f.nowMs-sinceMs > f.minDurationMs) && (f.pattern == nil || f.pattern.MatchString(s.ID))
}

// compileIDPattern returns an expression that matches whole ids, or nil if the pattern is invalid or too large.
func compileIDPattern(text string) *regexp.Regexp {
	const maxBytes = 32 << 10
	if len(text) > maxBytes || pattern.CheckCost(text) != nil {
		return nil
	}
	parsed, err := syntax.Parse(text, syntax.Perl) // separately, because a pattern such as "a)(b" is valid inside a group
	if err != nil {
		return nil
	}
	re, err := regexp.Compile(`\A(?:` + parsed.String() + `)\z`)
	if err != nil {
		return nil
	}
	return re
}
