// Package grafana defines the StreamHouse dashboards: the PromQL expressions, thresholds and layout of their panels. A
// panel that the console shows too takes its title, unit and description from package charts. `make generate` writes
// the dashboards to dashboards/ as JSON, and Grafana reads only those files.
//
// The tests check that the files match the definitions, that every panel follows the same conventions, and that every
// expression works against a real cluster and Prometheus server.
package grafana
