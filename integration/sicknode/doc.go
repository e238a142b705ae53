// Package sicknode tests and measures a cluster in which one node of three is alive but faulty. Each node runs in its own
// network namespace, so the tests need root. Prometheus evaluates the shipped rules, and the Go client, franz-go and
// librdkafka write throughout, with their default settings.
//
// To add a fault, append a row to the table in rows_test.go, and run TestDocumentation with -update-docs.
package sicknode
