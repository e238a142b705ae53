package transport

import (
	"maps"

	"github.com/hashicorp/raft"
)

// ForgetPeers closes the unused connections to the replicas that have left the Raft group, and drops what it knows about
// them. Raft does not tell a transport about a removal, and only a request would notice that a peer has closed a connection.
// hasLeft must not block.
func (r *RaftTransport) ForgetPeers(hasLeft func(raft.ServerID) bool) {
	var unused []*appendConn
	r.mu.Lock()
	for id, pool := range r.pooled {
		if hasLeft(id) {
			unused = append(unused, pool...)
			delete(r.pooled, id)
		}
	}
	for id, conn := range r.idle {
		if hasLeft(id) {
			unused = append(unused, conn)
			delete(r.idle, id)
		}
	}
	maps.DeleteFunc(r.responses, func(id raft.ServerID, _ followerResponse) bool { return hasLeft(id) })
	maps.DeleteFunc(r.progress, func(id raft.ServerID, _ progress) bool { return hasLeft(id) })
	maps.DeleteFunc(r.grants, func(id raft.ServerID, _ grant) bool { return hasLeft(id) })
	r.mu.Unlock()
	for _, conn := range unused {
		_ = conn.Close()
	}
}
