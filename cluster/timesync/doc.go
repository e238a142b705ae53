// Package timesync compares a node's clock with those of the other nodes. It sets the correction of package
// clustertime, and tells the tasks that delete records when they must pause. It never changes the system clock.
package timesync
