// Package sourcetest provides a Kafka broker in memory for the tests of mirrors. It works under testing/synctest.
package sourcetest

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"sync"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// Addr is the address of the only broker, which has the ID 0.
	Addr = host + ":9092"
	// ClusterID is the initial ID of the cluster.
	ClusterID = "source-cluster"

	host, port      = "source.test", 9092
	maxRequestBytes = 16 << 20
)

// Handler responds to a request, or returns nil to close the connection. It may be called concurrently. If it blocks, it
// must return when the test's context is canceled.
type Handler = func(kmsg.Request) kmsg.Response

// Server is a broker that serves ApiVersions, Metadata, FindCoordinator, ListOffsets and DescribeConfigs by itself. It is
// safe for concurrent use.
type Server struct {
	serving sync.WaitGroup

	mu          sync.Mutex
	handlers    map[kmsg.Key]Handler
	maxVersions map[kmsg.Key]int16
	requests    map[kmsg.Key]int
	topics      map[string]Topic
	conns       map[net.Conn]bool
	clusterID   string
	down        bool
}

// New returns a server that stops at the end of the test.
func New(tb testing.TB) *Server {
	tb.Helper()
	s := &Server{
		maxVersions: map[kmsg.Key]int16{}, requests: map[kmsg.Key]int{}, topics: map[string]Topic{}, conns: map[net.Conn]bool{}, clusterID: ClusterID,
	}
	s.handlers = map[kmsg.Key]Handler{
		kmsg.ApiVersions: builtIn(s, s.apiVersions), kmsg.Metadata: builtIn(s, s.metadata), kmsg.FindCoordinator: builtIn(s, findCoordinator),
		kmsg.ListOffsets: builtIn(s, s.listOffsets), kmsg.DescribeConfigs: builtIn(s, s.describeConfigs),
		kmsg.ListGroups: builtIn(s, listNoGroups),
	}
	tb.Cleanup(func() {
		s.SetDown(true)
		s.serving.Wait()
	})
	return s
}

func (s *Server) locked(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

// Handle sets the handler for a kind of request, and returns the previous one. A request without a handler closes the
// connection.
func (s *Server) Handle(key kmsg.Key, h Handler) (previous Handler) {
	s.locked(func() { previous, s.handlers[key] = s.handlers[key], h })
	return previous
}

// SetMaxVersion limits the version that new connections use for a request. With -1, the request is not supported.
func (s *Server) SetMaxVersion(key kmsg.Key, version int16) {
	s.locked(func() { s.maxVersions[key] = version })
}

// SetClusterID changes the ID of the cluster.
func (s *Server) SetClusterID(id string) { s.locked(func() { s.clusterID = id }) }

// Requests returns how many requests of a kind have arrived.
func (s *Server) Requests(key kmsg.Key) (n int) {
	s.locked(func() { n = s.requests[key] })
	return n
}

// SetDown closes all connections and rejects new ones, or accepts them again.
func (s *Server) SetDown(down bool) {
	s.locked(func() {
		if s.down = down; down {
			for conn := range s.conns {
				_ = conn.Close() // closing a pipe cannot fail
			}
		}
	})
}

// Dial connects to the server, whatever the address is.
func (s *Server) Dial(context.Context, string) (net.Conn, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.down {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
	}
	client, server := net.Pipe()
	s.conns[server] = true
	s.serving.Go(func() {
		s.Serve(server)
		s.locked(func() { delete(s.conns, server) })
	})
	return client, nil
}

// Serve responds to the requests on a connection until one fails, and then closes it.
func (s *Server) Serve(conn net.Conn) {
	defer func() { _ = conn.Close() }() // the client notices any failure
	for {
		req, correlationID := readRequest(conn)
		if req == nil {
			return
		}
		key := kmsg.Key(req.Key())
		var handle Handler
		s.locked(func() { handle, s.requests[key] = s.handlers[key], s.requests[key]+1 })
		if handle == nil {
			return
		}
		res := handle(req)
		if res == nil {
			return
		}
		res.SetVersion(req.GetVersion())
		frame := kbin.AppendInt32(make([]byte, 4), correlationID)
		if res.IsFlexible() && key != kmsg.ApiVersions {
			frame = append(frame, 0)
		}
		frame = res.AppendTo(frame)
		binary.BigEndian.PutUint32(frame, uint32(len(frame)-4))
		if _, err := conn.Write(frame); err != nil {
			return
		}
	}
}

// readRequest returns nil at the end of the connection, and for a malformed request.
func readRequest(conn io.Reader) (req kmsg.Request, correlationID int32) {
	var size uint32
	if binary.Read(conn, binary.BigEndian, &size) != nil || size > maxRequestBytes {
		return nil, 0
	}
	r := kbin.Reader{Src: make([]byte, size)}
	if _, err := io.ReadFull(conn, r.Src); err != nil {
		return nil, 0
	}
	if req = kmsg.RequestForKey(r.Int16()); req == nil {
		return nil, 0
	}
	req.SetVersion(r.Int16())
	correlationID = r.Int32()
	r.NullableString() // the client ID
	if req.IsFlexible() {
		kmsg.SkipTags(&r)
	}
	if req.ReadFrom(r.Src) != nil {
		return nil, 0
	}
	return req, correlationID
}
