// Package health evaluates a cluster status. It determines which Raft groups are available, which replicas are lagging,
// and which nodes can be stopped or removed safely. It does not open connections itself.
package health
