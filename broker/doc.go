// Package broker implements the operations of the log service: managing topics, producing, consuming, consumer groups
// and cluster status. It works with Go types and record batches and is independent of any protocol. The listeners in
// listener/grpc and listener/kafka translate their protocols into calls of a Broker.
//
// Every node runs a Broker, which uses package routing to send each request to the leader of the right shard. Lookups
// use the node's own copy of the metadata. Before the Broker reports that something does not exist, it catches up with
// the metadata leader and looks again. Catching up in this way is called a barrier.
package broker
