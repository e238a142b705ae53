package client

import (
	"context"
	"slices"
	"strings"
	"time"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// Reasons for which a request about a transactional ID fails.
const (
	// ErrTransactionNotFound means that the transactional ID does not exist.
	ErrTransactionNotFound Reason = "TRANSACTION_NOT_FOUND"
	// ErrInvalidTransactionState means that the state of the transaction does not allow the request.
	ErrInvalidTransactionState Reason = "INVALID_TRANSACTION_STATE"
)

// TransactionState is the state of a transaction.
type TransactionState string

// Transaction states.
const (
	// TransactionEmpty means that the transactional ID has not run a transaction yet.
	TransactionEmpty TransactionState = "empty"
	// TransactionOpen means that the producer has neither committed nor aborted the transaction.
	TransactionOpen TransactionState = "open"
	// TransactionUndecided means that a native transaction has written records, but its commit has not reached the
	// coordinator. The cluster aborts it after about five seconds.
	TransactionUndecided TransactionState = "undecided"
	// TransactionCommitting means that the commit has not reached all partitions and groups yet.
	TransactionCommitting TransactionState = "committing"
	// TransactionAborting means that the abort has not reached all partitions and groups yet.
	TransactionAborting TransactionState = "aborting"
	// TransactionCommitted means that the last transaction was committed.
	TransactionCommitted TransactionState = "committed"
	// TransactionAborted means that the last transaction was aborted.
	TransactionAborted TransactionState = "aborted"
	// TransactionUnknown means that the transaction is unfinished, and that its coordinator did not respond.
	TransactionUnknown TransactionState = "unknown"
)

func transactionStateFrom(s streamhousev1.TransactionState) TransactionState {
	return TransactionState(strings.ToLower(strings.TrimPrefix(s.String(), "TRANSACTION_STATE_")))
}

// Transaction describes a transactional ID and its unfinished transactions. A producer can start a transaction before
// the outcome of the previous one has reached all partitions, so there may be more than one.
type Transaction struct {
	// ID is the transactional ID.
	ID string
	// State is the state of the oldest unfinished transaction. If there is none, it is the outcome of the last one.
	State TransactionState
	// Started is when the oldest unfinished transaction started. It is zero if there is none.
	Started time.Time
	// Age is the time since Started, by the clock of the responding node.
	Age time.Duration
	// Timeout is the transaction timeout, or 0 if it is unknown.
	Timeout time.Duration
	// ProducerID is the current producer ID.
	ProducerID int64
	// ProducerEpoch is the current epoch of the producer.
	ProducerEpoch int32
	// Shard is the shard that stores the ID.
	Shard uint32
	// Coordinator is the ID of the node that leads Shard. It is empty if that node did not respond.
	Coordinator string
	// Partitions is sorted by topic and number. It omits the topics that the caller may not describe.
	Partitions []TransactionPartition
	// Groups is sorted by name. It omits the groups that the caller may not describe.
	Groups []TransactionGroup
	// Last says how the last transaction ended. It is nil if there was none, or if it is unknown.
	Last *TransactionEnd
	// UnavailableShards lists the shards that did not respond. The offsets of their partitions are missing.
	UnavailableShards []uint32
}

// TransactionPartition is a partition of an unfinished transaction.
type TransactionPartition struct {
	TopicPartition

	// State is the state of the transaction that includes the partition.
	State TransactionState
	// FirstOffset is the offset of the transaction's first record. It is nil if no record awaits the outcome, or if the
	// partition's shard did not respond.
	FirstOffset *int64
	// Blocking is true if FirstOffset is the last stable offset, so that committed reads stop there.
	Blocking bool
}

// TransactionGroup is a consumer group of an unfinished transaction.
type TransactionGroup struct {
	// Name is the name of the group.
	Name string
	// State is the state of the transaction that includes the group.
	State TransactionState
	// Blocking is true if the group has offsets that await the outcome. A Kafka consumer that is assigned one of their
	// partitions waits for it.
	Blocking bool
}

// TransactionEnd describes how a transaction ended.
type TransactionEnd struct {
	// Committed is false if the transaction was aborted.
	Committed bool
	// Cause is "client", "fenced", "timeout", "operator" or "orphan".
	Cause string
	// Time is when the outcome was decided.
	Time time.Time
}

// TransactionFilter selects transactional IDs. The zero value selects those with an unfinished transaction.
type TransactionFilter struct {
	// Topic selects the transactions that include a partition of this topic.
	Topic string
	// OlderThan selects the transactions that started at least this long ago.
	OlderThan time.Duration
	// Blocking selects the transactions that block a partition or a group. With Topic, they must block one of its
	// partitions.
	Blocking bool
	// All includes the IDs without an unfinished transaction. They match none of the other filters.
	All bool
}

// Transactions is a list of transactional IDs.
type Transactions struct {
	// Transactions is sorted by ID.
	Transactions []Transaction
	// UnavailableShards lists the shards that did not respond, in order. The list is complete only if there are none.
	UnavailableShards []uint32
}

// transactionsPerPage is the highest limit that the cluster accepts.
const transactionsPerPage = 1000

// ListTransactions returns the transactional IDs that match a filter and that the caller may describe. It returns
// [ErrFeatureLevelTooLow] if the node runs a version without transactions.
func (a *Admin) ListTransactions(ctx context.Context, f TransactionFilter) (Transactions, error) {
	var out Transactions
	for after, more := "", true; more; more = after != "" {
		res, err := request(ctx, a.c, idempotent, api.ListTransactions, &streamhousev1.ListTransactionsRequest{
			Topic: f.Topic, OlderThanMs: f.OlderThan.Milliseconds(), Blocking: f.Blocking, All: f.All, Limit: transactionsPerPage, After: after,
		})
		if err != nil {
			return Transactions{}, explainMissingTransactionAdmin(err)
		}
		for _, t := range res.GetTransactions() {
			out.Transactions = append(out.Transactions, transactionFrom(t, res.GetTimeMs(), res.GetUnavailableShards()))
		}
		out.UnavailableShards, after = append(out.UnavailableShards, res.GetUnavailableShards()...), res.GetNextAfter()
	}
	slices.Sort(out.UnavailableShards)
	out.UnavailableShards = slices.Compact(out.UnavailableShards)
	return out, nil
}

// DescribeTransaction returns a transactional ID with the partitions and groups of its unfinished transactions, or
// [ErrTransactionNotFound].
func (a *Admin) DescribeTransaction(ctx context.Context, id string) (Transaction, error) {
	res, err := request(ctx, a.c, idempotent, api.DescribeTransaction, &streamhousev1.DescribeTransactionRequest{TransactionalId: id})
	if err != nil {
		return Transaction{}, explainMissingTransactionAdmin(err)
	}
	return transactionFrom(res.GetTransaction(), res.GetTimeMs(), res.GetUnavailableShards()), nil
}

// AbortTransaction aborts the open transaction of a transactional ID, and fences its producer. It returns
// [ErrTransactionNotFound] if the ID does not exist, and [ErrInvalidTransactionState] if it has no open transaction. A
// transaction that its producer has committed is never aborted.
func (a *Admin) AbortTransaction(ctx context.Context, id string) error {
	// A retry could abort a transaction of the producer's next instance.
	_, err := request(ctx, a.c, nonIdempotent, api.AbortTransaction, &streamhousev1.AbortTransactionRequest{TransactionalId: id})
	return explainMissingTransactionAdmin(err)
}

func explainMissingTransactionAdmin(err error) error {
	return explainUnimplemented(err, "the node runs a version without transactions; connect to an upgraded node")
}

func transactionFrom(in *streamhousev1.TransactionDescription, nowMs int64, unavailableShards []uint32) Transaction {
	t := Transaction{
		ID: in.GetTransactionalId(), State: transactionStateFrom(in.GetState()), Timeout: time.Duration(in.GetTimeoutMs()) * time.Millisecond,
		ProducerID: in.GetProducerId(), ProducerEpoch: in.GetProducerEpoch(), Shard: in.GetShard(), Coordinator: in.GetCoordinator(),
		UnavailableShards: unavailableShards,
	}
	if ms := in.GetStartTimeMs(); ms != 0 {
		t.Started, t.Age = time.UnixMilli(ms), time.Duration(max(nowMs-ms, 0))*time.Millisecond
	}
	for _, p := range in.GetPartitions() {
		t.Partitions = append(t.Partitions, TransactionPartition{
			TopicPartition: TopicPartition{p.GetTopic(), p.GetPartition()}, State: transactionStateFrom(p.GetState()),
			FirstOffset: p.FirstOffset, Blocking: p.GetBlocking(),
		})
	}
	for _, g := range in.GetGroups() {
		t.Groups = append(t.Groups, TransactionGroup{Name: g.GetGroup(), State: transactionStateFrom(g.GetState()), Blocking: g.GetBlocking()})
	}
	if last := in.GetLast(); last != nil {
		t.Last = &TransactionEnd{Committed: last.GetCommitted(), Cause: last.GetCause(), Time: time.UnixMilli(last.GetTimeMs())}
	}
	return t
}
