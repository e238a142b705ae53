// Package applications tests Kafka Streams, Kafka Connect, Spring Kafka, Flink, Debezium and MirrorMaker 2 against a
// cluster whose nodes are killed one after another. The exactly-once tests also kill the applications. Another test runs
// Kafka Streams and plain clients while a cluster is upgraded, grown and shrunk. The tests require the nightly build tag.
// Run them with `make applications`.
//
// Each application has a Maven project in testdata that pins its version. The applications keep their default timeouts
// and retries.
package applications
