// Package locate finds topics, partitions, coordinators and their leaders for reads, writes and administration.
//
// Lookups use the node's own copy of the metadata. Before a Locator reports that something does not exist, it catches
// up with the metadata leader and looks again. Catching up in this way is called a barrier.
//
// A method checks the caller's permission only if it takes an operation, or if its comment says so.
package locate
