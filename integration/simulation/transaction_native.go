package simulation

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/simulation/history"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// nativeTimeout limits one attempt of the native writer.
const nativeTimeout = 2 * time.Second

// nativeInstance is an instance of a producer that calls the transaction RPCs directly. Unlike package client, it can
// cancel, repeat and delay them at any point.
type nativeInstance struct {
	x        *transactionRun
	r        *rand.Rand
	client   string
	instance *history.Instance
	// producer is nil once the instance must be replaced.
	producer *streamhousev1.TransactionalProducer
	// delayed holds copies of requests that are stuck in the network.
	delayed []*streamhousev1.CommitTransactionRequest
}

// writeNatively writes transactions through random nodes.
func (x *transactionRun) writeNatively(ctx context.Context, name string, r *rand.Rand) error {
	current := &nativeInstance{}
	var zombie *nativeInstance
	for x.writing(ctx) {
		if current.producer == nil || zombie == nil && r.IntN(15) == 0 {
			if current.producer != nil {
				zombie = current
			}
			current = &nativeInstance{x: x, r: r, client: name, instance: x.h.InitTransactions(x.named(name)), delayed: current.delayed}
			current.init(ctx, &streamhousev1.InitTransactionsRequest{Producer: &streamhousev1.InitTransactionsRequest_TransactionalId{TransactionalId: x.named(name)}})
			if current.producer != nil {
				current.instance.OK()
			}
			continue
		}
		if zombie != nil && r.IntN(2) == 0 {
			zombie.attempt(ctx)
			zombie = nil
		}
		current.deliverDelayed(ctx)
		current.transact(ctx)
		think(ctx, r, time.Duration(r.IntN(2))*600*time.Millisecond+1) // every other transaction follows immediately
	}
	if current.producer != nil {
		x.survive(current.attempt)
	}
	return nil
}

func (n *nativeInstance) anyNode() *nodeClient { return n.x.clients[n.r.IntN(nodes)] }

// init gets the producer of the next transaction.
func (n *nativeInstance) init(ctx context.Context, req *streamhousev1.InitTransactionsRequest) {
	reqCtx, cancel := context.WithTimeout(ctx, nativeTimeout)
	defer cancel()
	resp, err := n.anyNode().InitTransactions(reqCtx, req)
	n.x.trace.Event(n.client, "initialized %v: %v", resp.GetProducer(), err)
	if n.producer = resp.GetProducer(); err != nil {
		_ = pause.For(ctx, retryInterval)
	}
}

// attempt tries to commit a transaction and then another one, although the instance is fenced.
func (n *nativeInstance) attempt(ctx context.Context) {
	for i := 0; i < 2 && n.producer != nil; i++ {
		n.x.count(zombieCommits)
		n.transact(ctx)
	}
}

func (n *nativeInstance) transact(ctx context.Context) {
	t, name := n.x.begin(n.client, n.instance)
	req := &streamhousev1.CommitTransactionRequest{Producer: n.producer}
	for _, batch := range randomWrites(n.r, name) {
		t.Write(batch...)
		write := &streamhousev1.TransactionWrite{Topic: batch[0].Partition.Topic, Partition: batch[0].Partition.Number}
		for _, w := range batch {
			write.Records = append(write.Records, &streamhousev1.Record{Key: []byte(w.Key), Value: []byte(w.Value)})
		}
		req.Writes = append(req.Writes, write)
	}
	if n.r.IntN(10) == 0 {
		req.Acks = streamhousev1.Acks_ACKS_DURABLE
	}
	n.x.announceCommit(t, req.GetAcks() == streamhousev1.Acks_ACKS_DURABLE)
	n.x.trace.Event(n.client, "%s commits as %v", name, n.producer)
	next, err := n.commit(ctx, req)
	n.x.trace.Event(n.client, "%s has ended: %v", name, err)
	switch {
	case err == nil:
		t.OK()
		n.producer = next
	case errorReason(err) == "TRANSACTION_ABORTED" || errorReason(err) == "PRODUCER_FENCED":
		// Instances take turns, so a newer one cannot have fenced this one between two attempts.
		t.Fail(err)
		n.init(ctx, &streamhousev1.InitTransactionsRequest{Producer: &streamhousev1.InitTransactionsRequest_Previous{Previous: n.producer}})
	default:
		t.Unknown(err)
		n.producer = nil
	}
}

// commit sends a request until it has a definite outcome, or until the instance crashes. Some attempts are canceled while
// the node writes to the shards.
func (n *nativeInstance) commit(ctx context.Context, req *streamhousev1.CommitTransactionRequest) (*streamhousev1.TransactionalProducer, error) {
	for {
		timeout := nativeTimeout
		if n.r.IntN(5) == 0 {
			timeout = time.Duration(n.r.Int64N(int64(4 * time.Millisecond)))
		}
		attemptCtx, cancel := context.WithTimeout(ctx, timeout)
		var resp *streamhousev1.CommitTransactionResponse
		err := errors.New("the request is delayed")
		if n.r.Float64() < 2*n.x.plan.Late {
			n.delayed = append(n.delayed, req)
		} else {
			via := n.r.IntN(nodes)
			select {
			case n.x.committingVia <- via:
			default:
			}
			resp, err = n.x.clients[via].CommitTransaction(attemptCtx, req)
		}
		cancel()
		if err == nil || slices.Contains([]string{"TRANSACTION_ABORTED", "PRODUCER_FENCED", "UNKNOWN_PRODUCER"}, errorReason(err)) {
			return resp.GetProducer(), err
		}
		n.x.trace.Event(n.client, "an attempt failed: %v", err)
		switch fate := n.r.IntN(4); {
		case fate == 0, fate == 2 && status.Code(err) == codes.Unavailable, ctx.Err() != nil:
			return nil, err
		case fate == 1:
			req = proto.CloneOf(req)
			req.Abort = true
		}
		think(ctx, n.r, time.Duration(n.r.IntN(2))*retryInterval+1)
	}
}

// deliverDelayed may deliver the oldest delayed request. Its client ignores the response.
func (n *nativeInstance) deliverDelayed(ctx context.Context) {
	if len(n.delayed) == 0 || n.r.IntN(2) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	_, err := n.anyNode().CommitTransaction(ctx, n.delayed[0])
	n.x.trace.Event(n.client, "a delayed request of %v has arrived: %v", n.delayed[0].GetProducer(), err)
	n.x.count(lateDeliveries)
	n.delayed = n.delayed[1:]
}
