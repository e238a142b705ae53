// Package charts computes the panels of the dashboards without Prometheus. Each node samples its own metrics and keeps
// them for an hour (Sampler), and the node that serves a request combines the samples of all nodes (Cluster).
//
// The samples have a fixed memory limit. Metrics are stored in tables, and a table keeps a history only for its busiest
// series. It adds the other series to a shared history, so totals are always complete, and it remembers which series it
// has folded in this way, so that a missing history is reported as unknown instead of 0.
//
// ADR 43 explains the design.
package charts
