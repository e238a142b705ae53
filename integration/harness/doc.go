// Package harness runs real StreamHouse servers against a real S3 server on loopback, injects faults, and checks that
// no acknowledged record is lost.
//
// Each node of a [Cluster] is a separate process with its own ports, data directory and log file. A [Proxy] between the
// nodes and the S3 server counts requests, adds delays and injects failures. A [Producer] writes idempotently, retries
// across nodes, and records acknowledgements in a [Ledger]. The ledger compares them with the records that each node
// serves.
//
// The harness waits for a condition by polling it with a deadline, not by sleeping.
package harness
