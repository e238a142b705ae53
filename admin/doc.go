// Package admin implements what operators do with a cluster. It has one type for each subject: Topics, Groups,
// Transactions, Cluster and Scaling. The name of a file starts with its subject.
//
// An operation authorizes the caller in its context, unless its comment says otherwise.
package admin
