// Package benchmarks measures real clusters of three server processes. Where a target is a ratio, the baseline (such as
// bare hashicorp/raft on raft-wal) is measured in the same run.
//
//	make bench          runs the benchmarks, prints their medians and targets, and fails on a missed target
//	make bench-smoke    runs each benchmark once with a tiny workload, to check that it still works
//	make bench-release  compares this version with the latest release
//	make bench-compare  compares StreamHouse with JetStream and Apache Kafka, and measures it with the delays of a
//	                    deployment in a cloud, for docs/reference/benchmark-results.md
//	make bench-scaling  measures partition moves, the balancer and a growing cluster, for the same page
//	make bench-history  measures a node that has a year of history in a synthetic bucket, for the same page
//	make bench-mirror   compares a mirror from Apache Kafka with MirrorMaker 2, for the same page
//	make bench-queue    compares queues with the share groups of Apache Kafka, for the same page
//
// Three benchmarks measure the overhead of metrics, logging and tracing. Each tolerates the noise of a shared machine:
//
//   - BenchmarkInstrumentation reports the CPU time and allocations per batch for each route through the nodes. It sums
//     microbenchmarks from the product's packages, using the best of 60 short runs of each.
//   - BenchmarkShare reports the share of the instrumentation in the CPU profiles of three nodes under load, with
//     tracing off and with 1% of requests sampled. With -v, it lists the functions. It samples 30 seconds of CPU time
//     for each workload, so a share of 1% is accurate to about 0.2 percentage points.
//   - BenchmarkTracing compares the CPU time of a node that samples 1% of requests with one that samples none, in pairs
//     of short rounds. It reports the median and its confidence interval.
//
// To run only these and the scrape benchmark:
//
//	cd integration/benchmarks && go test -run '^$' -bench 'Instrumentation|Share|Tracing|Scrape' -benchtime 1x -v .
//
// Every benchmark does its whole workload in each iteration of b.Loop, so run them with -benchtime 1x. With -short, the
// workloads are tiny and the results are meaningless.
package benchmarks
