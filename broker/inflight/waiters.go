package inflight

import "sync"

// spared is how many windows a connection may hold in any case: the messages of one stream overlap for a moment.
const spared = 4

// waiters counts the bytes that messages hold while they wait for room. The zero value has none.
type waiters struct {
	mu    sync.Mutex
	bytes int64           // guarded by mu
	of    map[*conn]int64 // guarded by mu
}

// add counts n bytes of a connection. Beyond maxBytes in all, it forgets and returns the connection that holds most, if that is above least.
func (w *waiters) add(c *conn, n, maxBytes, least int64) (greediest *conn) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.of == nil {
		w.of = make(map[*conn]int64)
	}
	w.of[c] += n
	if w.bytes += n; maxBytes == 0 || w.bytes <= maxBytes {
		return nil
	}
	for other, held := range w.of {
		if held > least {
			greediest, least = other, held
		}
	}
	w.bytes -= w.of[greediest]
	delete(w.of, greediest)
	return greediest
}

// remove takes back an add, unless its connection was forgotten.
func (w *waiters) remove(c *conn, n int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	n = min(n, w.of[c])
	w.bytes -= n
	if w.of[c] -= n; w.of[c] == 0 {
		delete(w.of, c)
	}
}
