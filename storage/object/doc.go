// Package object provides one small interface to the object store, with implementations for S3, Google Cloud Storage,
// Azure Blob Storage, a local directory, and memory (for tests). Retries, metrics and prefixes are added by decorators.
// Objects are created once and never overwritten.
package object
