package shard

import (
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streamhouse/streamhouse/internal/events"
	"github.com/streamhouse/streamhouse/shard/txn"
)

// transactionObserver turns what happens to a replica's transactions into metrics and events. It counts an entry when
// the entry is applied, and only on the replica that proposed it. The cluster therefore counts the entry once, even if
// its request has stopped waiting or its leader has stepped down.
//
// The methods that Apply calls do nothing on a nil observer.
type transactionObserver struct {
	shard   uint32
	metrics *transactionMetrics
	events  *events.Log
	// lastLedTerm is the newest term in which this replica has served requests since it was opened, or 0.
	lastLedTerm atomic.Uint64

	mu sync.Mutex
	// disowned holds the transactions with open parts that their coordinators do not track.
	disowned map[txn.Ref]bool
	// unresolved holds, for each transaction whose last report failed, the start of the first report that failed.
	unresolved map[txn.Ref]time.Time
}

func newTransactionObserver(cfg *Config) *transactionObserver {
	return &transactionObserver{
		shard: cfg.Shard, metrics: cfg.Metrics.transactions, events: cfg.Events,
		disowned: make(map[txn.Ref]bool), unresolved: make(map[txn.Ref]time.Time),
	}
}

// lead starts a term. The gauges of s are exported until stop is called.
func (o *transactionObserver) lead(s *Shard, term uint64) (stop func()) {
	o.lastLedTerm.Store(term)
	o.mu.Lock()
	clear(o.unresolved)
	o.mu.Unlock()
	return o.metrics.watch(s)
}

func (o *transactionObserver) proposed(term uint64) bool {
	return o != nil && o.lastLedTerm.Load() == term
}

// decided records the decision of an entry with the given term. d may be nil.
func (o *transactionObserver) decided(term uint64, d *txn.Decision) {
	if d == nil || !o.proposed(term) {
		return
	}
	o.metrics.countDecision(d)
	var message string
	switch d.Cause {
	case txn.CauseOperator:
		message = "An operator aborted the transaction of transactional id %.100q and fenced its producer."
	case txn.CauseTimeout:
		message = "The transaction of transactional id %.100q exceeded its timeout and was aborted."
	default:
		return
	}
	o.events.Record(events.Event{
		Kind: events.KindTransaction, Severity: events.Warning, Message: fmt.Sprintf(message, d.ID), Shards: []uint32{o.shard}, TransactionalID: d.ID,
	})
}

// marked records that the marker in an entry with the given term has closed some parts.
func (o *transactionObserver) marked(term uint64, m *txn.Marker, closed int) {
	if m.Commit || closed == 0 || !o.proposed(term) {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.disowned[m.Ref] {
		o.metrics.orphans.Add(float64(closed))
	}
}

// disown records that the parts of a transaction are about to be aborted as orphans.
func (o *transactionObserver) disown(ref txn.Ref) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.disowned[ref] = true
}

// reported records the result of a report that began at start.
func (o *transactionObserver) reported(ref txn.Ref, start time.Time, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if err == nil {
		delete(o.unresolved, ref)
	} else if _, ok := o.unresolved[ref]; !ok {
		o.unresolved[ref] = start
	}
}

// retain forgets the transactions that are not keys of open.
func (o *transactionObserver) retain(open map[txn.Ref]time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	maps.DeleteFunc(o.disowned, func(ref txn.Ref, _ bool) bool { return open[ref].IsZero() })
	maps.DeleteFunc(o.unresolved, func(ref txn.Ref, _ time.Time) bool { return open[ref].IsZero() })
}

// longestUnresolved returns how long the reports of a transaction have been failing, or 0 if none have. A participant
// does not know the timeout of a transaction, but no timeout can end it while the coordinator is unavailable.
func (o *transactionObserver) longestUnresolved(now time.Time) (longest time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, since := range o.unresolved {
		longest = max(longest, now.Sub(since))
	}
	return longest
}
