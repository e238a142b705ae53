// Package sharemembers tracks the Kafka members of share groups, and assigns partitions to them.
//
// An assignment only tells a member where to fetch. The locks on records decide who processes them, so members are not
// replicated. A new coordinator starts without members, and adopts each one whose heartbeat lists its topics.
package sharemembers
