package clients

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	maxRows        = 5000
	maxRowsPerHost = 100 // for each user
	maxLoginRows   = 500
	// minIdle is how long a row or an entry must have been idle before a newcomer may evict it.
	minIdle = 10 * time.Minute
	// maxIdle is how long an idle row or entry is kept.
	maxIdle = 7 * 24 * time.Hour
)

// Table holds the rows of one node. It is safe for concurrent use. A nil *Table resolves every key to a nil *Row.
type Table struct {
	cfg            Config
	started        time.Time
	clock          clock
	topics, groups budget
	// other counts for the newcomers that find no capacity, and inherits the totals of evicted rows.
	other *Row
	// overflowMs is when the table last lost detail, or 0.
	overflowMs atomic.Int64

	mu      sync.RWMutex
	rows    map[string]*Row // by id
	clients pool
	logins  pool
	origins map[origin]*pool // the rows of clients, except those named Other
	// removals counts the rows that were removed since the maps were last rebuilt.
	removals int

	sampleMu    sync.Mutex
	sampleTimes sampleTimes
	conditions  map[identity]*conditions
	series      map[identity]*exportedCounts
	// nodesSeenMs holds the last sample at which each node was in the cluster.
	nodesSeenMs map[string]int64
}

// identity is what the rows of one client have in common.
type identity struct{ user, name string }

func (r *Row) identity() identity { return identity{r.key.User, r.key.Name} }

type origin struct{ user, host string }

// pool is a set of rows that share a limit.
type pool struct {
	rows []*Row
	// activeUntilMs is the earliest time at which a row can be evicted. It saves a flood of newcomers the search.
	activeUntilMs int64
}

// New returns an empty table. It starts no goroutines.
func New(cfg Config) *Table {
	cfg.setDefaults()
	t := &Table{
		cfg: cfg, started: time.Now(), topics: budget{limit: maxTopicEntries}, groups: budget{limit: maxGroupBytes},
		rows: make(map[string]*Row), origins: make(map[origin]*pool),
		conditions: make(map[identity]*conditions), series: make(map[identity]*exportedCounts), nodesSeenMs: make(map[string]int64),
	}
	for i := range t.sampleTimes {
		t.sampleTimes[i] = t.started
	}
	t.clock.tick()
	t.other = &Row{table: t, key: Key{Name: Other}, firstSeenMs: t.started.UnixMilli()}
	if cfg.Registerer != nil {
		cfg.Registerer.MustRegister(collector{t})
	}
	return t
}

// Resolve returns the row of a client, or a row named Other if the table has no capacity for it. It does not allocate
// if the row exists.
func (t *Table) Resolve(k Key) *Row {
	if name := cmp.Or(k.Name, k.Software); name == Other || name == FailedLogins {
		k.Name = strings.Trim(name, "()") // A client must not pass for one of these rows.
	}
	return t.find(k)
}

// ResolveFailedLogin returns the row for the callers at a host whose credentials were rejected. They have a limit of
// their own, so that callers without credentials cannot displace clients.
func (t *Table) ResolveFailedLogin(host string) *Row {
	return t.find(Key{Name: FailedLogins, Host: host})
}

func (t *Table) find(k Key) *Row {
	if t == nil {
		return nil
	}
	var buf [maxIDBytes]byte
	id := k.appendID(buf[:0])
	t.mu.RLock()
	r := t.rows[string(id)]
	t.mu.RUnlock()
	if r != nil {
		return r
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.findLocked(string(id))
}

func (t *Table) findLocked(id string) *Row {
	if r := t.rows[id]; r != nil {
		return r
	}
	k, now := keyOf(id), nowMs()
	from := origin{k.User, k.Host}
	if p := t.origins[from]; p != nil && k.isClient() && !t.reserveLocked(p, maxRowsPerHost, now) {
		return t.findLocked(string(Key{User: k.User, Name: Other, Host: k.Host, Protocol: k.Protocol}.appendID(nil)))
	}
	p, limit := t.poolOf(k)
	if !t.reserveLocked(p, limit, now) {
		return t.other
	}
	r := &Row{table: t, id: id, key: k, firstSeenMs: now, lastSeenMs: now}
	t.rows[id], p.rows = r, append(p.rows, r)
	if k.isClient() {
		if t.origins[from] == nil {
			t.origins[from] = new(pool)
		}
		t.origins[from].rows = append(t.origins[from].rows, r)
	}
	return r
}

func (k Key) isClient() bool { return k.Name != Other && k.Name != FailedLogins }

func (t *Table) poolOf(k Key) (p *pool, limit int) {
	if k.Name == FailedLogins {
		return &t.logins, maxLoginRows
	}
	return &t.clients, maxRows
}

// reserveLocked reports whether a pool has capacity for another row. A full pool evicts its longest idle row, if that
// has been idle for minIdle.
func (t *Table) reserveLocked(p *pool, limit int, now int64) bool {
	if len(p.rows) < limit {
		return true
	}
	t.noteOverflow()
	if now < p.activeUntilMs {
		return false
	}
	var oldest *Row
	oldestMs := now
	for _, r := range p.rows {
		r.mu.Lock()
		if r.connections == 0 && r.lastSeenMs < oldestMs {
			oldest, oldestMs = r, r.lastSeenMs
		}
		r.mu.Unlock()
	}
	p.activeUntilMs = oldestMs + minIdle.Milliseconds()
	if now < p.activeUntilMs || !t.removeLocked(oldest, oldestMs) {
		return false
	}
	t.other.inherit(oldest)
	return true
}

// removeLocked removes a row unless it is connected, was active after idleMs, or is gone. It reports whether it did.
func (t *Table) removeLocked(r *Row, idleMs int64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.evicted || r.connections > 0 || r.lastSeenMs > idleMs {
		return false
	}
	r.evicted, r.lastFailure = true, nil
	r.removeTopicsLocked(func(topicEntry) bool { return true })
	r.removeGroupsLocked(func(groupEntry) bool { return true })
	delete(t.rows, r.id)
	isRow := func(other *Row) bool { return other == r }
	p, _ := t.poolOf(r.key)
	p.rows = slices.DeleteFunc(p.rows, isRow)
	if from := (origin{r.key.User, r.key.Host}); r.key.isClient() {
		p := t.origins[from]
		delete(t.origins, from) // The map's key may share the memory of this row's id.
		p.rows = remove(p.rows, isRow)
		if len(p.rows) > 0 {
			t.origins[origin{p.rows[0].key.User, p.rows[0].key.Host}] = p
		}
	}
	t.removals++
	if t.removals == maxRows {
		t.rows, t.origins, t.removals = rebuilt(t.rows), rebuilt(t.origins), 0
	}
	return true
}

// rebuilt returns a compact copy of m. A map whose keys keep changing grows although its length does not.
func rebuilt[K comparable, V any](m map[K]V) map[K]V { return maps.Collect(maps.All(m)) }

// inherit adds the totals of an evicted row, which no longer change. They count neither as recent nor again in the
// metrics.
func (r *Row) inherit(evicted *Row) {
	evicted.mu.Lock()
	totals, exported, lastSeenMs := evicted.totals, evicted.exported, evicted.lastSeenMs
	evicted.mu.Unlock()
	r.mu.Lock()
	defer r.mu.Unlock()
	for c, n := range totals {
		r.totals[c] += n
		r.history.sampled[c] += n
	}
	for c, n := range exported {
		r.exported[c] += n
	}
	r.lastSeenMs = max(r.lastSeenMs, lastSeenMs)
}

func (t *Table) noteOverflow() { t.overflowMs.Store(nowMs()) }

// allRows returns the current rows. Any of them may be evicted before the caller locks it.
func (t *Table) allRows() []*Row {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return slices.Concat(t.clients.rows, t.logins.rows, []*Row{t.other})
}
