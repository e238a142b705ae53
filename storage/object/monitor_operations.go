package object

import (
	"slices"
	"strings"
	"time"
)

// operationHealth tracks the failures of each kind of request by itself. Permissions, keys and gateways treat the kinds
// differently, so uploads that succeed say nothing about downloads.
type operationHealth map[string]failures

// failures is a series of failed attempts without a success between them.
type failures struct {
	first, last time.Time
	err         error
}

// opGetRecords is a GET of an object with records. A policy or a key can deny those while other objects stay readable.
const opGetRecords = "GET of records"

// clientOperations holds the kinds of request on which clients depend.
var clientOperations = []string{opGet, opGetRecords, opHead, opPut}

func getOperation(name string) string {
	if strings.HasSuffix(name, segmentSuffix) {
		return opGetRecords
	}
	return opGet
}

func (f failures) hasLasted() bool { return f.last.Sub(f.first) >= unavailableAfter }

func (h operationHealth) fail(op string, now time.Time, err error) {
	f, ok := h[op]
	if !ok {
		f.first = now
	}
	f.last, f.err = now, err
	h[op] = f
}

// succeed ends the failures of one kind of request. If they had lasted, the outage was probably a general one, so the
// others end too. They would otherwise last until the next request of their kind.
func (h operationHealth) succeed(op string) {
	if h[op].hasLasted() && slices.Contains(clientOperations, op) {
		for _, other := range clientOperations {
			delete(h, other)
		}
	}
	if op == opGet || op == opGetRecords { // A HEAD needs nothing that a GET does not.
		delete(h, opHead)
	}
	delete(h, op)
}

// oldest returns the longest-lasting failures of a request on which clients depend. It ignores those that nobody
// retries.
func (h operationHealth) oldest(now time.Time) (oldest failures, ok bool) {
	for _, op := range clientOperations {
		if f, failed := h[op]; failed && now.Sub(f.last) <= 3*uploadFailureTTL && (!ok || f.first.Before(oldest.first)) {
			oldest, ok = f, true
		}
	}
	return oldest, ok
}
