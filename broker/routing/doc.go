// Package routing sends requests to the leader of a shard, on this node or another, and retries them.
//
// Router.OnLeader finds the leader and applies the retry rules, which are defined only here. Callers use the methods
// of Target wherever the leader is. Each method is in one file with the NodeService handler that serves it, and send calls
// that handler directly if the leader is on this node.
package routing
