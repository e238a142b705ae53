// Package classic coordinates consumer groups that use Kafka's classic protocol (JoinGroup, SyncGroup, Heartbeat and
// LeaveGroup), in which the members assign the partitions themselves. Kafka clients use this protocol by default.
//
// group.go implements the protocol as a state machine without a clock or network access. coordinator.go adds the clock
// and the blocking requests. persist.go stores each completed generation, so that another node can take over without a
// rebalance. convert.go hands a group over to the consumer protocol, and takes it back.
package classic
