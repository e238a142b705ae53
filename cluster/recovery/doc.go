// Package recovery backs up a cluster's metadata to the object store, so that the cluster can be recovered after all of
// its nodes are lost.
//
// The leader of the metadata group writes metadata backups, each under a unique name. Flags and metrics call them
// checkpoints. NewPlan reads the newest backup, adds the footers of newer objects, and reports what can be recovered.
// Plan.Execute writes the recovered metadata to the bucket, where exactly one of the new nodes claims it.
//
// A claimed recovery starts a new recovery epoch. CheckSuperseded rejects the nodes of older epochs, so that they can
// neither join the cluster nor delete objects. Guard does the same for a cluster that has started from old disks.
package recovery
