package registry

import "github.com/streamhouse/streamhouse/fsm/schemas"

// The parsed schemas may use what the stored ones leave of sharedBytes, but at least minCachedBytes. A registry of
// ordinary size can thus cache all of its schemas, and a large one stays within the memory that the manual states.
const (
	sharedBytes    = 32 << 20
	minCachedBytes = 6 << 20
)

func cacheLimit(state *schemas.State) int {
	return int(max(sharedBytes-state.StoredBytes(), minCachedBytes))
}
