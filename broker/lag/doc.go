// Package lag measures how far consumer groups are behind in time, and whether they are catching up.
//
// A Monitor runs on every node and samples the groups that the node coordinates. For each partition of a group it keeps
// a track, which holds the timestamp of the oldest unread record (age.go) and the last few commits (trend.go). One
// request to the leader of each shard returns the high watermarks and the timestamps that the leader has locally
// (probe.go). Other timestamps are read from the bucket in the background (bucket.go). Scrapes and group lists only
// read the tracks, so they never wait for another node or for the object store.
//
// Nothing is persisted. A new coordinator finds the timestamps again, and starts a new history.
package lag
