// Package queue serves the requests of queues, which Kafka calls share groups, on any node. It authorizes callers,
// charges their quotas, and finds the leaders that hold the state of the records. It also reads records and writes dead
// letters for the leaders on its own node. The state itself is in package shard/share.
package queue
