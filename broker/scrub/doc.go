// Package scrub detects corrupt data before a reader needs it. At a limited rate, it reads the logs and snapshots of
// this node's replicas and the objects of the shards that this node leads. It also compares each log with the other
// replicas of its Raft group.
//
// A replica that is corrupt or differs from a majority is passed to Config.Repair, which rebuilds it from the others. A
// corrupt object is reported in the log and in a metric, and is rebuilt if the local log still contains its records.
//
// A round also reads both copies of each page, and replaces a page that has lost one. The objects of sealed segments
// can take years to read, so a separate pass checks them in the time between the rounds.
package scrub
