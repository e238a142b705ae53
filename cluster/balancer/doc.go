// Package balancer evens out the traffic of the nodes.
//
// Each node has a Meter that counts the bytes of its partitions. A Balancer on the metadata leader collects the counts
// at an interval, passes them to a planner, and executes the plan. The planner does no I/O and is deterministic.
package balancer
