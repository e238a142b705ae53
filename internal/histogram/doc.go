// Package histogram provides Prometheus histograms whose percentiles are accurate without many more series.
//
// A histogram is exported under three names:
//   - Its own name has the classic buckets, whose bounds double or quadruple.
//   - The name with NativeSuffix is a native histogram, in which each bucket is 9% wider than the previous one.
//   - The name with SquaresSuffix counts the squares of the observations. It gives the standard deviation, which
//     narrows down the estimate from the classic buckets.
//
// ADR 77 explains the design.
package histogram
