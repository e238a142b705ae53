// Package admin implements what operators do with a cluster. It has one type for each subject: Topics, Groups,
// Transactions, Cluster and Scaling. The name of a file starts with its subject.
//
// An operation that has a gRPC method takes and returns the messages of that method, and all listeners call it. The
// other operations, and results for which the messages lack fields, use Go types.
//
// An operation authorizes the caller in its context, unless its comment says otherwise.
package admin
