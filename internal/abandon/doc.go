// Package abandon cancels a request that has become pointless, such as one to a leader that has been replaced.
package abandon
