// Package cache holds blocks of objects in memory, and decides which requests fetch them from the object store.
//
// [Cache.ReadRange] reads through the cache, and concurrent readers of a block share one request. A caller that knows
// what it will read declares that with a [Claim]. A claim fetches nothing by itself, but it has two effects. A request
// for a nearby block also fetches the claimed blocks, so that neighbors in an object share a request. And a claimed
// block is evicted only after all unclaimed ones. [Cache.Prefetch] starts the requests for claimed blocks early.
//
// The memory of a block is reserved before its request starts, so the capacity also covers the bytes in flight. A
// request that is much slower than the recent ones is sent a second time, within a budget.
package cache
