// Package synthetic starts real nodes on a history that is far too large to store, such as a year at 100 MB/s.
//
// A [Shape] describes one topic, and a [History] derives each of its segments, objects and pages from a seed. The
// [Bucket] is an S3 server on loopback that computes listings and contents on demand, and keeps what the nodes really
// write. A [Cluster] puts the matching manifest into the snapshots of its nodes, and into their newest backup. The
// nodes are not modified, and verify every checksum as usual.
//
// A page reference holds the sum of a hash of each entry, which takes minutes for a year. The references are therefore
// cached in the directory streamhouse/synthetic of the user's cache directory. That requires the same names and times
// in every run, so a history always starts on the same date, and a cluster of one node always has the same id.
package synthetic
