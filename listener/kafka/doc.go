// Package kafka serves the Apache Kafka wire protocol. It only translates requests and responses; package broker
// implements the operations.
//
// Each connection has one goroutine that reads requests and one that writes responses in request order. Produce
// requests are pipelined: the reader starts them in order and the writer waits for their results, so many can be in
// flight. As in Kafka, any other request completes before the next one is read.
//
// The table in apis.go lists the supported requests and versions. The comment of each handler states its versions, the
// KIPs that it implements, and its deviations from Apache Kafka. All error codes are in codes.go.
package kafka
