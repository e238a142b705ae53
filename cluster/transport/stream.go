package transport

import (
	"context"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/hashicorp/raft"
)

// stream holds the connections of one replica. The address that it dials is "replica id|server address".
type stream struct {
	t         *Transport
	group     Group
	replicaID string
	conns     *connListener // owns both accepted and dialed connections
}

var _ net.Listener = (*stream)(nil)

// Accept implements net.Listener.
func (s *stream) Accept() (net.Conn, error) { return s.conns.Accept() }

// Addr implements net.Listener.
func (s *stream) Addr() net.Addr { return s.conns.Addr() }

// Close unregisters the replica from the listener and closes its connections.
func (s *stream) Close() error {
	s.t.mu.Lock()
	if s.t.streams[s.group] == s {
		delete(s.t.streams, s.group)
	}
	s.t.mu.Unlock()
	return s.conns.Close()
}

func (s *stream) dial(address raft.ServerAddress, timeout time.Duration, tune func(net.Conn)) (*ownedConn, error) {
	replicaID, fallback, _ := strings.Cut(string(address), "|")
	fallback, _, _ = strings.Cut(fallback, "/")
	nodeID, _, _ := strings.Cut(replicaID, "/")
	addr, ok := s.t.cfg.Resolver.RaftAddr(nodeID)
	if !ok {
		addr = fallback
	}
	if addr == "" {
		return nil, fmt.Errorf("address of node %s is unknown", nodeID)
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	conn, err := s.t.dialTuned(ctx, addr, preface{kind: kindRaft, group: s.group, replicaID: replicaID}, tune)
	if err != nil {
		return nil, err
	}
	owned := s.conns.own(conn)
	if owned == nil {
		_ = conn.Close()
		return nil, net.ErrClosed
	}
	return owned, nil
}
