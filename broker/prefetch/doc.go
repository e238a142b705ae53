// Package prefetch reads uploaded records, and fetches them from the object store before their readers ask for them.
//
// Requests are stateless, so a reader is recognized by its position: a read that starts where an earlier read of the
// partition ended continues that reader. Each reader has a window, which is about what it can consume in a second. The
// package follows the partition's current manifest from the reader's offset, claims the indexes and batches in the
// window, and asks the block cache to fetch them. The cache combines the claims of all readers into large requests.
//
// Nothing here affects what a read returns. A wrong guess, a replaced segment or a failed prefetch only costs time.
package prefetch
