package httpapi

import (
	"context"
	"encoding/base64"
	"net/http"
	"strconv"
	"strings"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/txn"
)

// Transaction describes a transactional id and its unfinished transactions.
type Transaction struct {
	ID            string                 `json:"id" example:"billing-1" doc:"The transactional id."`
	State         string                 `json:"state" enum:"empty,open,undecided,committing,aborting,committed,aborted,unknown" doc:"The state of the oldest unfinished transaction, or else the outcome of the last one. A native transaction is undecided until its commit reaches the coordinator. The state is unknown if the coordinator did not respond."`
	StartTimeMs   int64                  `json:"start_time_ms,omitzero" doc:"When the oldest unfinished transaction started. It is absent if there is none."`
	TimeoutMs     int32                  `json:"timeout_ms,omitzero" doc:"The transaction timeout. It is absent if it is unknown."`
	ProducerID    string                 `json:"producer_id" example:"1000" doc:"The current producer id, as a decimal number."`
	ProducerEpoch int32                  `json:"producer_epoch" doc:"The current epoch of the producer."`
	Shard         uint32                 `json:"shard" doc:"The shard that stores the transactional id."`
	Coordinator   string                 `json:"coordinator,omitzero" example:"n1" doc:"The node that coordinates the transactional id. It is absent if the node did not respond."`
	Partitions    []TransactionPartition `json:"partitions" doc:"The partitions of the unfinished transactions, sorted by topic and number, without the topics that the caller may not describe."`
	Groups        []TransactionGroup     `json:"groups" doc:"The consumer groups of the unfinished transactions, sorted by name, without those that the caller may not describe."`
	Last          *TransactionEnd        `json:"last,omitzero" doc:"How the last transaction ended. It is absent if there was none, or if it is unknown."`
}

// TransactionPartition is a partition of an unfinished transaction.
type TransactionPartition struct {
	Topic       string  `json:"topic" example:"orders" doc:"The name of the topic."`
	Partition   int32   `json:"partition" doc:"The partition number."`
	State       string  `json:"state" enum:"open,undecided,committing,aborting,unknown" doc:"The state of the transaction that includes the partition."`
	FirstOffset *Offset `json:"first_offset,omitzero" doc:"The offset of the transaction's first record. It is absent if no record awaits the outcome, or if the partition's shard is unavailable."`
	Blocking    bool    `json:"blocking" doc:"Whether the first offset is the last stable offset, so that committed reads stop there."`
}

// TransactionGroup is a consumer group of an unfinished transaction.
type TransactionGroup struct {
	Group    string `json:"group" example:"billing" doc:"The name of the group."`
	State    string `json:"state" enum:"open,undecided,committing,aborting,unknown" doc:"The state of the transaction that includes the group."`
	Blocking bool   `json:"blocking" doc:"Whether the group has offsets that await the outcome. A Kafka consumer that is assigned one of their partitions waits for it."`
}

// TransactionEnd describes how a transaction ended.
type TransactionEnd struct {
	Committed bool   `json:"committed" doc:"Whether the transaction was committed."`
	Cause     string `json:"cause" enum:"client,fenced,timeout,operator,orphan" doc:"Who or what ended the transaction."`
	TimeMs    int64  `json:"time_ms" doc:"When the outcome was decided."`
}

// TransactionList is one page of transactional ids.
type TransactionList struct {
	Transactions      []Transaction `json:"transactions" doc:"The transactional ids that the caller may describe, sorted by id."`
	NextCursor        string        `json:"next_cursor,omitzero" doc:"The cursor of the next page. It is absent on the last page."`
	UnavailableShards []uint32      `json:"unavailable_shards" doc:"The shards whose leaders did not respond. Their transactional ids and offsets may be missing."`
	TimeMs            int64         `json:"time_ms" doc:"The clock of the responding node."`
}

// TransactionDetails describes one transactional id.
type TransactionDetails struct {
	Transaction

	UnavailableShards []uint32 `json:"unavailable_shards" doc:"The shards whose leaders did not respond. The offsets of their partitions are missing."`
	TimeMs            int64    `json:"time_ms" doc:"The clock of the responding node."`
	Actions           []string `json:"actions" enum:"abort" doc:"What the caller may do now. Only an open transaction can be aborted."`
}

// TransactionAbort selects the transaction to abort.
type TransactionAbort struct {
	ID            string `json:"id" example:"billing-1" doc:"The transactional id."`
	ProducerID    string `json:"producer_id,omitzero" example:"1000" doc:"If present, the transaction must belong to this producer id and to producer_epoch. A late or repeated request then cannot abort a transaction of the producer's next instance."`
	ProducerEpoch int32  `json:"producer_epoch,omitzero" doc:"The epoch of that producer."`
}

type listTransactionsInput struct {
	Paging

	Topic       string `query:"topic" doc:"Selects the transactions that include a partition of this topic."`
	OlderThanMs int64  `query:"older_than_ms" minimum:"0" doc:"Selects the transactions that started at least this long ago."`
	Blocking    bool   `query:"blocking" doc:"Selects the transactions that block a partition or a group. With a topic, they must block one of its partitions."`
	All         bool   `query:"all" doc:"Includes the ids without an unfinished transaction. They match none of the other filters."`
}

// A transactional id is never part of a path, because it may be any text. Clients and proxies would rewrite an id such
// as "..", even if it is percent-encoded.
type getTransactionInput struct {
	ID string `query:"id" required:"true" example:"billing-1" doc:"The transactional id."`
}

type abortTransactionInput struct{ Body TransactionAbort }

func (s *Server) registerTransactions() {
	const tag = "Transactions"
	handle(s, route{
		ID: "ListTransactions", Method: http.MethodGet, Path: "/transactions", Tag: tag, Summary: "List unfinished transactions",
		Description: "A page with large transactions has fewer items than the limit.",
	}, s.listTransactions)
	handle(s, route{
		ID: "GetTransaction", Method: http.MethodGet, Path: "/transactions/describe", Tag: tag, Summary: "Describe a transactional id",
	}, s.getTransaction)
	handle(s, route{
		ID: "AbortTransaction", Method: http.MethodPost, Path: "/transactions/abort", Tag: tag, Summary: "Abort an open transaction",
		Description: "The request also fences the transaction's producer. It is rejected if the transaction is already decided.",
	}, s.abortTransaction)
}

func (s *Server) listTransactions(ctx context.Context, in *listTransactionsInput) (*TransactionList, error) {
	after, err := base64.RawURLEncoding.DecodeString(in.Cursor)
	if err != nil || in.Cursor != "" && txn.ValidateID(string(after)) != nil {
		return nil, errInvalidCursor
	}
	list, err := s.admin.ListTransactions(ctx, &streamhousev1.ListTransactionsRequest{
		Topic: in.Topic, OlderThanMs: in.OlderThanMs, Blocking: in.Blocking, All: in.All, After: string(after), Limit: int32(in.Limit),
	})
	if err != nil {
		return nil, err
	}
	out := &TransactionList{
		NextCursor: base64.RawURLEncoding.EncodeToString([]byte(list.NextAfter)), UnavailableShards: list.UnavailableShards, TimeMs: list.TimeMs,
	}
	for _, t := range list.Transactions {
		out.Transactions = append(out.Transactions, newTransaction(t))
	}
	return out, nil
}

func transactionStateName(s streamhousev1.TransactionState) string {
	return strings.ToLower(strings.TrimPrefix(s.String(), "TRANSACTION_STATE_"))
}

func newTransaction(t *streamhousev1.TransactionDescription) Transaction {
	out := Transaction{
		ID: t.TransactionalId, State: transactionStateName(t.State), StartTimeMs: t.StartTimeMs, TimeoutMs: t.TimeoutMs,
		ProducerID: strconv.FormatInt(t.ProducerId, 10), ProducerEpoch: t.ProducerEpoch, Shard: t.Shard, Coordinator: t.Coordinator,
	}
	for _, p := range t.Partitions {
		out.Partitions = append(out.Partitions, TransactionPartition{
			Topic: p.Topic, Partition: p.Partition, State: transactionStateName(p.State), FirstOffset: (*Offset)(p.FirstOffset), Blocking: p.Blocking,
		})
	}
	for _, g := range t.Groups {
		out.Groups = append(out.Groups, TransactionGroup{Group: g.Group, State: transactionStateName(g.State), Blocking: g.Blocking})
	}
	if t.Last != nil {
		out.Last = &TransactionEnd{Committed: t.Last.Committed, Cause: t.Last.Cause, TimeMs: t.Last.TimeMs}
	}
	return out
}

func (s *Server) getTransaction(ctx context.Context, in *getTransactionInput) (*TransactionDetails, error) {
	t, open, err := s.admin.InspectTransaction(ctx, in.ID)
	if err != nil {
		return nil, err
	}
	out := &TransactionDetails{Transaction: newTransaction(t.Transaction), UnavailableShards: t.UnavailableShards, TimeMs: t.TimeMs}
	if open && s.admin.MayAbortTransaction(ctx, in.ID) {
		out.Actions = append(out.Actions, "abort")
	}
	return out, nil
}

func (s *Server) abortTransaction(ctx context.Context, in *abortTransactionInput) (*noContent, error) {
	var producerID *int64
	if text := in.Body.ProducerID; text != "" {
		n, err := strconv.ParseInt(text, 10, 64)
		if err != nil {
			return nil, reason.Invalid("producer_id", "got %.40q; must be a decimal number", text)
		}
		producerID = &n
	}
	return withoutContent(s.admin.AbortTransaction(ctx, &streamhousev1.AbortTransactionRequest{
		TransactionalId: in.Body.ID, ProducerId: producerID, ProducerEpoch: in.Body.ProducerEpoch,
	}))
}
