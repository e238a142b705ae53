// Package console runs the browser tests of the web console against a real cluster and a real Prometheus.
//
// The tests themselves are in console/web/tests. This package starts the servers, runs Playwright, and performs the
// steps that a browser cannot: it runs a workload with gRPC and Kafka clients, kills and restarts nodes, and starts
// nginx.
package console
