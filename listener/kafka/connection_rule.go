package kafka

import (
	"errors"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker"
	"github.com/streamhouse/streamhouse/shard/txn"
)

const (
	// closeWait is how long a request in doubt waits for the end of its connection. The end follows a delayed request
	// within a round trip.
	closeWait = 250 * time.Millisecond
	// maxChallengedVersion is the newest version of TxnOffsetCommit that KafkaJS sends.
	maxChallengedVersion = 1
)

// producerConn is what the transaction coordinators need to know about a connection. Only the reader uses it.
type producerConn struct {
	origin txn.Origin
	pin    txn.Pin
	// challenged is when the client was last told to repeat a TxnOffsetCommit request, or zero.
	challenged time.Time
}

// assumeRetries records that the client has named its software (KIP-511). The clients that do so retry a transactional
// request after a disconnect. p may be nil.
func (p *producerConn) assumeRetries() {
	if p != nil {
		p.origin.StaysOpen = nil
	}
}

// mayNotRetry reports whether a disconnect may fail the client's transaction. p may be nil.
func (p *producerConn) mayNotRetry() bool { return p != nil && p.origin.StaysOpen != nil }

// staysOpen reports whether the client keeps the connection open for closeWait. It consumes no input, so it cannot see
// an end that follows more pipelined requests than the read buffer holds. Only the reader may call it.
func (c *conn) staysOpen() bool {
	c.setDeadlineUnlessDraining(time.Now().Add(closeWait))
	defer c.setDeadlineUnlessDraining(time.Time{})
	_, err := c.in.Peek(c.in.Size())
	c.mu.Lock()
	draining := c.draining // the deadline of drain ends the read before it can see the end of the connection
	c.mu.Unlock()
	return !draining && (err == nil || errors.Is(err, os.ErrDeadlineExceeded))
}

// respondUnlessStale returns the response, or closes the connection if the connection rule has rejected the request. A
// live client then reconnects and retries.
func (c *requestContext) respondUnlessStale(res kmsg.Response, id string, err error) (kmsg.Response, error) {
	if !errors.Is(err, txn.ErrStaleConnection) {
		return res, nil
	}
	c.staleConnections.Inc()
	c.log.Debug("closed a connection whose transactional request may have been delayed",
		"host", c.host, "client_id", c.clientID, "transactional_id", id, "request", kmsg.NameForKey(res.Key()))
	return nil, err
}

// challenge makes the client repeat a commit that the connection rule has rejected, without closing the connection. A
// producer sends one such request at a time, so its next one proves that it has read this response. The error code is
// the only one for which KafkaJS repeats the request.
func (c *requestContext) challenge(res *kmsg.TxnOffsetCommitResponse) kmsg.Response {
	c.producer.challenged = time.Now()
	routine := auth.Failure{Kind: auth.Routine, Reason: codeName(codeUnknownTopicOrPartition), Message: txn.ErrStaleConnection.Error()}
	c.explained = failure{routine, codeUnknownTopicOrPartition, -1}
	for _, t := range res.Topics {
		for i := range t.Partitions {
			t.Partitions[i].ErrorCode = codeUnknownTopicOrPartition
		}
	}
	return res
}

// offsetCommitter identifies the sender of a TxnOffsetCommit request. Only such a request counts as sent after a
// challenge, because a client whose commit has timed out sends EndTxn without having read the response.
func (c *requestContext) offsetCommitter(r *kmsg.TxnOffsetCommitRequest) *broker.KafkaProducer {
	p := c.transactionalProducer(r.TransactionalID, r.ProducerID, r.ProducerEpoch, r.Version >= txnOffsetCommitV2Version)
	if p.Origin.Conn != 0 && !c.producer.challenged.IsZero() {
		p.Origin.SentAfter = c.producer.challenged
	}
	return &p
}
