package txn

import (
	"sync"
	"time"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/shard/slots"
)

// Origin identifies the connection on which a request arrived. The zero value exempts the request from the connection
// rule.
type Origin struct {
	// Conn is unique among the connections of this node, and not 0.
	Conn uint64
	// SentAfter is a time before which the client cannot have sent the request. It is usually when the node accepted the
	// connection.
	SentAfter time.Time
	// StaysOpen waits briefly, and reports whether the client has kept the connection open. It is nil for a client that
	// is known to retry after a disconnect.
	StaysOpen func() bool
}

// connections implements the connection rule, which protects clients of Kafka's first protocol version from their own
// delayed requests (KAFKA-17754).
//
// An EndTxn request of that version does not say which transaction it ends. If it is delayed in the network, the client
// retries, starts its next transaction, and the delayed request then ends that one. But a client retries only after it
// has abandoned the first connection, and it opens the second connection before the retry is executed. The replica
// therefore remembers the connection and the time of each id's last request. Another connection may take over only if
// it was accepted after that time. Otherwise it is superseded, and the listener closes it.
//
// A leader knows nothing about the requests that other leaders executed, so a connection is in doubt if it is older
// than the term, or than the arrival of the slot. Closing it resolves the doubt, because a live client reconnects and
// retries, and a delayed request cannot. Coordinator.admit has the alternative for clients that do not retry.
type connections struct {
	mu   sync.Mutex
	last recent[lastRequest]
	// lookups holds the time at which a client last looked up the coordinator of each id.
	lookups   recent[time.Time]
	termStart time.Time
	// arrivals holds the time at which each slot arrived, or zero if it has not moved during the term.
	arrivals [fsm.GroupSlots]time.Time
}

type lastRequest struct {
	conn     uint64
	producer Producer
	at       time.Time
	// liveAt is a time at which the client is known not to have abandoned the connection.
	liveAt time.Time
}

// lookupValidity is how long a client may take to send the request for which it has looked up the coordinator. It is
// the default request timeout of Kafka's clients.
const lookupValidity = 30 * time.Second

// startTerm puts all existing connections in doubt. Those that were superseded stay so.
func (c *connections) startTerm(now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.termStart, c.lookups = now, recent[time.Time]{}
	clear(c.arrivals[:])
}

// admit records a request of a transaction, unless it may have been delayed. It returns ErrStaleConnection for a
// superseded connection, and errConnectionInDoubt for one in doubt unless trusted is set. key selects the slot that the
// request changes.
func (c *connections) admit(ref Ref, key string, o Origin, trusted bool) error {
	if o.Conn == 0 {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	now, liveAt := time.Now(), o.SentAfter
	knownSince := later(c.termStart, c.arrivals[fsm.SlotOf(key)])
	switch last, ok := c.last.get(ref.ID); {
	case !ok:
		knownSince = later(knownSince, c.last.forgottenUntil)
	case last.producer.ID == ref.Producer.ID && last.producer.Epoch > ref.Producer.Epoch:
		return ErrFenced
	case last.producer != ref.Producer: // a new instance can have sent nothing while its predecessor owned the id
		liveAt = later(liveAt, last.at)
	case last.conn == o.Conn:
		liveAt = later(liveAt, last.liveAt)
	case !o.SentAfter.After(last.at):
		return ErrStaleConnection
	}
	if trusted {
		liveAt = now
	} else if !liveAt.After(knownSince) {
		return errConnectionInDoubt
	}
	c.last.put(ref.ID, lastRequest{conn: o.Conn, producer: ref.Producer, at: now, liveAt: liveAt}, now)
	return nil
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// noteLookup records that a client has been told to send the requests for an id to this node.
func (c *connections) noteLookup(id string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	c.lookups.put(id, now, now)
}

// expects reports whether a client has just looked up the coordinator of an id.
func (c *connections) expects(id string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	at, ok := c.lookups.get(id)
	return ok && time.Since(at) < lookupValidity && !at.Before(c.arrivals[fsm.SlotOf(RoutingKey(id))])
}

// arrive records the arrival of slots.
func (c *connections) arrive(set *slots.Set, now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, slot := range set.Slots() {
		c.arrivals[slot] = now
	}
}

// arrival returns the time at which the slot of a key arrived, or zero.
func (c *connections) arrival(key string) time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.arrivals[fsm.SlotOf(key)]
}

// takeOver records a request that is exempt from the rule, because it has started the epoch of a producer.
func (c *connections) takeOver(id string, p Producer, o Origin) {
	if o.Conn == 0 {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	c.last.put(id, lastRequest{conn: o.Conn, producer: p, at: now, liveAt: now}, now)
}
