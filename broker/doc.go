// Package broker implements what applications do with the log service: producing, consuming, consumer groups and
// transactions. It works with Go types and record batches and is independent of any protocol. The listeners translate
// their protocols into calls of a Broker.
//
// Every node runs a Broker. It finds partitions with package locate, and uses package routing to send each request to
// the leader of the right shard. Package fetch serves its reads.
package broker
