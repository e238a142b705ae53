// Package fitness defines the one measure of whether a node should lead Raft groups. Each node assesses itself and
// announces the result by gossip. Leader transfers, placement, balancing, the status and the metrics all read that
// [State]. The package performs no I/O: cluster/vitals takes the measurements.
package fitness
