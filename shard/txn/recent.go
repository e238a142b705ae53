package txn

import (
	"hash/maphash"
	"time"
)

// recentIDs is the number of ids in one generation of a recent.
const recentIDs = MaxIDs / 2

var recentSeed = maphash.MakeSeed()

// recent maps the most recently written transactional ids to values. It keeps two generations, and drops the older one
// when the newer one is full. Its keys are hashes, so its size does not depend on the length of the ids. The zero value
// is empty. It is not safe for concurrent use.
type recent[V any] struct {
	newer, older map[uint64]V
	// olderUntil is the time after which older was not written, and forgottenUntil is the same for all dropped values.
	olderUntil, forgottenUntil time.Time
}

func (r *recent[V]) get(id string) (V, bool) {
	key := maphash.String(recentSeed, id)
	v, ok := r.newer[key]
	if !ok {
		v, ok = r.older[key]
	}
	return v, ok
}

func (r *recent[V]) put(id string, v V, now time.Time) {
	if len(r.newer) >= recentIDs {
		*r = recent[V]{older: r.newer, olderUntil: now, forgottenUntil: r.olderUntil}
	}
	if r.newer == nil {
		r.newer = make(map[uint64]V)
	}
	r.newer[maphash.String(recentSeed, id)] = v
}
