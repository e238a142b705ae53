// Package fetch serves every read of records, from a local replica, from another node or from the object store. It has
// four front ends, which differ in how they wait for records:
//
//   - Reader.Read and Reader.ReadStream read one partition through any node, for gRPC clients.
//   - Reader.ServeStream follows many partitions through any node, for gRPC clients.
//   - Reader.ReadPartitions reads many partitions of this node, for Kafka clients.
//   - A TopicReader reads ranges of a topic, for the HTTP API.
//
// All of them end in account.go.
package fetch
