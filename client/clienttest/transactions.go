package clienttest

import (
	"context"
	"strconv"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// transactionalID is the coordinator's state for one transactional ID. A transaction is stored in one step, so the
// partitions hold neither markers nor aborted records.
type transactionalID struct {
	name string
	// group is the consumer group for which the ID was generated, if any.
	group      string
	producerID int64
	// epoch is the epoch of the next transaction. previous is the epoch that may continue with it, decided is the epoch
	// of the last transaction, and both are -1 if there is none.
	epoch, previous, decided int32
	committed                bool // the outcome of the last transaction
}

func (t *transactionalID) producer(epoch int32) *streamhousev1.TransactionalProducer {
	return &streamhousev1.TransactionalProducer{TransactionalId: t.name, ProducerId: t.producerID, ProducerEpoch: epoch}
}

func fencedProducer() error {
	return Error(codes.FailedPrecondition, streamhousev1.ErrorReason_ERROR_REASON_PRODUCER_FENCED, "the producer was fenced", nil)
}

// InitTransactions starts a new epoch of a transactional ID, or generates an ID for a consumer group.
func (n *Node) InitTransactions(_ context.Context, r *streamhousev1.InitTransactionsRequest) (*streamhousev1.InitTransactionsResponse, error) {
	if err := n.beginRequestAndLock("InitTransactions"); err != nil {
		return nil, err
	}
	defer n.c.mu.Unlock()
	name, previous := r.GetTransactionalId(), r.GetPrevious()
	if previous != nil {
		name = previous.GetTransactionalId()
	} else if r.GetGroup() != "" {
		name = r.GetGroup() + "/" + strconv.FormatInt(n.c.lastProducerID, 10)
	}
	if n.c.transactions == nil {
		n.c.transactions = make(map[string]*transactionalID)
	}
	t := n.c.transactions[name]
	switch {
	case t == nil || t.producerID == 0:
		group := r.GetGroup()
		if t != nil {
			group = t.group
		}
		n.c.lastProducerID++
		t = &transactionalID{name: name, group: group, producerID: n.c.lastProducerID, previous: -1, decided: -1}
		n.c.transactions[name] = t
	case previous == nil:
		t.epoch, t.previous = t.epoch+1, -1
	case previous.GetProducerId() != t.producerID:
		return nil, fencedProducer()
	case previous.GetProducerEpoch() == t.epoch:
		t.epoch, t.previous = t.epoch+1, t.epoch
	case previous.GetProducerEpoch() != t.previous:
		return nil, fencedProducer()
	}
	return &streamhousev1.InitTransactionsResponse{Producer: t.producer(t.epoch)}, nil
}

// ExpireTransactionalIDs discards the producers and outcomes of all transactional IDs, as real nodes do for an idle ID.
func (c *Cluster) ExpireTransactionalIDs() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for name, t := range c.transactions {
		c.transactions[name] = &transactionalID{name: name, group: t.group}
	}
}

// CommitTransaction stores the records and offsets of a transaction, or none of them. A retry has no effect.
func (n *Node) CommitTransaction(_ context.Context, r *streamhousev1.CommitTransactionRequest) (*streamhousev1.CommitTransactionResponse, error) {
	defer n.runAnsweringHook("CommitTransaction")
	if err := n.beginRequestAndLock("CommitTransaction"); err != nil {
		return nil, err
	}
	defer n.c.mu.Unlock()
	if err := n.c.checkTransactionLocked(r); err != nil {
		return nil, err
	}
	t, epoch := n.c.transactions[r.GetProducer().GetTransactionalId()], r.GetProducer().GetProducerEpoch()
	var cause error
	switch {
	case t == nil || t.producerID != r.GetProducer().GetProducerId():
		return nil, Error(codes.FailedPrecondition, streamhousev1.ErrorReason_ERROR_REASON_UNKNOWN_PRODUCER, "unknown producer", nil)
	case epoch == t.decided: // a retry
	case epoch != t.epoch:
		return nil, fencedProducer()
	default:
		if !r.GetAbort() {
			cause = n.c.storeTransactionLocked(t.group, r)
		}
		t.epoch, t.previous, t.decided, t.committed = epoch+1, epoch, epoch, !r.GetAbort() && cause == nil
	}
	if !t.committed {
		metadata := make(map[string]string)
		if info, _ := streamhousev1.FindErrorInfo(status.Convert(cause)); info != nil {
			metadata["cause"] = info.GetReason()
		}
		return nil, Error(codes.Aborted, streamhousev1.ErrorReason_ERROR_REASON_TRANSACTION_ABORTED, "the transaction was aborted", metadata)
	}
	if n.Appended != nil {
		if err := n.Appended(); err != nil {
			return nil, err
		}
	}
	return &streamhousev1.CommitTransactionResponse{Producer: t.producer(epoch + 1)}, nil
}

// checkTransactionLocked rejects a transaction that names a missing partition.
func (c *Cluster) checkTransactionLocked(r *streamhousev1.CommitTransactionRequest) error {
	if r.GetAbort() {
		return nil
	}
	for _, w := range r.GetWrites() {
		if err := c.checkIDLocked(w.GetTopic(), w.GetPartition(), w.GetPartitionId()); err != nil {
			return err
		}
		if w.GetPartition() < 0 || int(w.GetPartition()) >= len(c.topics[w.GetTopic()].partitions) {
			return Error(codes.NotFound, streamhousev1.ErrorReason_ERROR_REASON_PARTITION_NOT_FOUND, "the partition does not exist", nil)
		}
	}
	for _, topic := range r.GetOffsets() {
		for _, o := range topic.GetOffsets() {
			if err := c.checkIDLocked(topic.GetTopic(), o.GetPartition(), o.GetPartitionId()); err != nil {
				return err
			}
		}
	}
	return nil
}

// storeTransactionLocked stores a transaction, unless its member may not commit the offsets.
func (c *Cluster) storeTransactionLocked(group string, r *streamhousev1.CommitTransactionRequest) error {
	for _, topic := range r.GetOffsets() {
		commit := &streamhousev1.CommitOffsetRequest{
			Group: group, Topic: topic.GetTopic(), Offsets: topic.GetOffsets(), MemberId: r.GetMemberId(), MemberEpoch: r.GetMemberEpoch(),
		}
		m, err := c.committerLocked(commit)
		if err == nil {
			err = m.checkCommit(commit)
		}
		if err != nil {
			return err
		}
	}
	for _, topic := range r.GetOffsets() {
		for _, o := range topic.GetOffsets() {
			c.offsets[offsetKey{group, topic.GetTopic(), o.GetPartition()}] = o
		}
	}
	for _, w := range r.GetWrites() {
		p := c.topics[w.GetTopic()].partitions[w.GetPartition()]
		for _, in := range w.GetRecords() {
			p.records = append(p.records, &streamhousev1.ConsumedRecord{
				Offset: p.start + int64(len(p.records)), TimestampMs: in.GetTimestampMs(), Key: in.Key, Value: in.Value, Headers: in.GetHeaders(),
			})
		}
	}
	return nil
}
