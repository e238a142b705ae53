package txn

import (
	"sync"
	"time"

	"github.com/streamhouse/streamhouse/broker/slots"
	"github.com/streamhouse/streamhouse/fsm"
)

// Origin identifies the connection on which a request arrived. The zero value exempts the request from the connection
// rule.
type Origin struct {
	// Conn is unique among the connections of this node, and not 0.
	Conn uint64
	// Accepted is when the node accepted the connection.
	Accepted time.Time
}

// connections implements the connection rule, which protects clients of Kafka's first protocol version from their own
// delayed requests (KAFKA-17754).
//
// An EndTxn request of that version does not say which transaction it ends. If it is delayed in the network, the client
// retries, starts its next transaction, and the delayed request then ends that one. But a client retries only after it
// has abandoned the first connection, and it opens the second connection before the retry is executed. The leader
// therefore remembers the connection and the time of each id's last request. Another connection may take over only if
// it was accepted after that time. A leader knows nothing about the requests that its predecessors executed, so the
// connection must also be newer than its term, and than the arrival of the slot from another shard. The listener closes
// any other connection. A live client then reconnects and retries, but a delayed request cannot.
type connections struct {
	mu sync.Mutex
	// floor is the latest time at which an id without an entry in last may have had a request executed.
	floor time.Time
	last  map[string]lastRequest
	// arrivals holds the time at which each slot arrived, or zero if it has not moved during the term.
	arrivals [fsm.GroupSlots]time.Time
}

type lastRequest struct {
	conn uint64
	at   time.Time
	// liveAt is a time at which the client is known not to have abandoned the connection.
	liveAt time.Time
}

// connectionRetention is how long the last request of an id is remembered.
const connectionRetention = 15 * time.Minute

func newConnections(termStart time.Time) *connections {
	return &connections{floor: termStart, last: make(map[string]lastRequest)}
}

// admit returns ErrStaleConnection if a request for the id may have been delayed. Otherwise it records the request.
// key selects the slot that the request changes.
func (c *connections) admit(id, key string, o Origin) error {
	if o.Conn == 0 {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	last, ok := c.last[id]
	if !ok {
		last.at = c.floor
	}
	if o.Conn != last.conn && !o.Accepted.After(last.at) {
		return ErrStaleConnection
	}
	if o.Conn != last.conn {
		last.liveAt = o.Accepted
	}
	if !last.liveAt.After(c.arrivals[fsm.SlotOf(key)]) {
		return ErrStaleConnection
	}
	c.last[id] = lastRequest{conn: o.Conn, at: time.Now(), liveAt: last.liveAt}
	return nil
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

// takeOver records a request that is exempt from the rule, because it starts a new epoch.
func (c *connections) takeOver(id string, o Origin) {
	if o.Conn == 0 {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	c.last[id] = lastRequest{conn: o.Conn, at: now, liveAt: now}
}

// prune forgets old requests.
func (c *connections) prune(now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, last := range c.last {
		if now.Sub(last.at) > connectionRetention {
			delete(c.last, id)
			if last.at.After(c.floor) {
				c.floor = last.at
			}
		}
	}
}
