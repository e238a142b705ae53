// Package inventory lists a cluster's objects in parts, so that neither the janitor nor a recovery needs the names of
// the whole history at once.
//
// The unit of a listing is a directory. Each generation is one directory, except for generation 0, which may have years
// of objects from an older release, and consists of the 256 directories that the hashes in their names select.
package inventory
