// Package aging checks that the resources of a cluster follow its live data, and not its age.
//
// A run repeats one round of a workload that leaves the live data unchanged, and takes a sample after each round. It
// fails if a resource is still growing at the end. Simulated clusters and real processes share the workload and the
// verdict. docs/internals/testing.md describes the runs, and what each of them leaves out.
package aging
