// Package client is the Go client for StreamHouse. It produces and consumes records and administers a cluster over the
// gRPC API.
//
// A [Client] holds the connections to one cluster and caches topic metadata. Create one Client per application, share
// it between any number of [Producer], [Consumer], [Worker] and [Admin] values, and close it last:
//
//	c, err := client.New(client.Config{Addrs: []string{"127.0.0.1:50051"}})
//	if err != nil {
//		return err
//	}
//	defer c.Close()
//
// The client sends a request directly to the partition's leader when it knows the leader. Otherwise it uses any node,
// which forwards the request. It remembers the ID of its cluster, and treats a node of another cluster as unreachable.
// See [Config].ClusterID.
//
// # Producing
//
// [Producer.Produce] buffers a record and returns. The producer later calls the record's [Promise] with the result.
// [Producer.ProduceSync] waits for the result instead.
//
// The producer batches records per partition and sends the batches in order, with up to five in flight per partition.
// It retries a failed batch until [ProducerConfig].DeliveryTimeout expires. Writes are always idempotent: a retry
// carries the same producer ID and sequence number, so it never stores a record twice.
//
// A record that fails with [ErrOutcomeUnknown] may have been written. A record that fails with any other error was not
// written.
//
// # Consuming
//
// [Consumer.Poll] returns the next records. Depending on its [ConsumerConfig], a consumer reads a fixed list of
// partitions, all partitions of some topics, or the partitions that a consumer group assigns to it.
//
// A group member sends heartbeats in the background, but its partitions are assigned and revoked only inside Poll. An
// application that processes records between two calls to Poll therefore never shares a partition with another member,
// unless the consumer loses its membership. The membership is lost when no heartbeat succeeds for
// [ConsumerConfig].SessionTimeout, or when Poll is not called for [ConsumerConfig].MaxPollInterval. The consumer then
// drops its prefetched records, and commits for the lost partitions fail with [ErrNotOwned].
//
// Delivery is at least once. After a failure, records that were processed but not committed are delivered again.
// Without a failure, each record is delivered once.
//
// # Queues
//
// A queue hands out the records of its topics one by one, as jobs. [Admin.CreateQueue] creates one, and [Worker.Run]
// calls a function for each job. A job that fails is delivered again, and finally becomes a dead letter. The header
// from [DeliverAt] delays a job. [Client.Receive] and [Client.Settle] serve applications that manage locks themselves.
//
// # Transactions
//
// [AtomicProducer.Produce] writes records to any number of topics, so that consumers see either all of them or none.
// [Transactor.Transact] also commits the offsets of its input in the same transaction, so that each input record
// contributes to the output exactly once.
//
// # Errors
//
// Test for a specific failure with [errors.Is] and a [Reason], such as [ErrTopicNotFound]. Use [errors.As] with
// [Error], [PartitionError] or [RecordError] to get the details. Error messages are not part of the API and may change.
//
// The client retries transient errors until the context's deadline, or for [Config].RequestTimeout if the context has
// none. A call fails sooner if no node is reachable at all, but it waits for one that accepts connections without
// responding. If a node returned an error before the deadline, the call reports that error.
//
// Each attempt of an idempotent request is limited to 10 s or half of the remaining time, which leaves time to try
// another node. After it has tried every node, the client backs off for 50 ms to 1 s. It pings a connection that has
// requests in flight and has received nothing for 10 s, and closes it if no reply arrives within 5 s.
//
// # Testing
//
// Package [github.com/streamhouse/streamhouse/client/clienttest] provides an in-memory cluster with hooks for fault
// injection.
package client
