package peer

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/cluster/transport"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// remoteID is the id of the node that the pool connects to.
const remoteID = "n2"

// fakeResolver is a Resolver backed by a map.
type fakeResolver struct {
	mu     sync.Mutex
	byNode map[string]string
}

func (a *fakeResolver) RaftAddr(nodeID string) (string, bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	addr, ok := a.byNode[nodeID]
	return addr, ok
}

// setRemote changes the other node's address.
func (a *fakeResolver) setRemote(addr string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.byNode[remoteID] = addr
}

// service is a fake NodeService that returns a fixed metadata index. If deadline is set, it sends the deadline of each
// ReadMetadataIndex request to that channel.
type service struct {
	nodev1.UnimplementedNodeServiceServer
	index    uint64
	deadline chan time.Time
}

func (s *service) ReadMetadataIndex(ctx context.Context, _ *nodev1.ReadMetadataIndexRequest) (*nodev1.ReadMetadataIndexResponse, error) {
	if s.deadline != nil {
		d, _ := ctx.Deadline()
		s.deadline <- d
	}
	return &nodev1.ReadMetadataIndexResponse{Index: s.index}, nil
}

func (s *service) Fetch(context.Context, *nodev1.FetchRequest) (*nodev1.FetchResponse, error) {
	return &nodev1.FetchResponse{RecordBatches: make([]byte, 20<<20)}, nil
}

func listen(t *testing.T, r *fakeResolver, clusterID, addr string) *transport.Transport {
	t.Helper()
	tr, err := transport.Listen(t.Context(), transport.Config{Addr: addr, Resolver: r})
	require.NoError(t, err)
	tr.SetClusterID(clusterID)
	done := make(chan error, 1)
	go func() { done <- tr.Run(context.WithoutCancel(t.Context())) }()
	t.Cleanup(func() {
		require.NoError(t, tr.Close())
		require.NoError(t, <-done)
	})
	return tr
}

// serve starts the other node's service and registers its address. The stop function closes the service and its
// listener.
func serve(t *testing.T, r *fakeResolver, addr string, s *service) (boundAddr net.Addr, stop func()) {
	t.Helper()
	tr := listen(t, r, "C", addr)
	srv := grpc.NewServer()
	nodev1.RegisterNodeServiceServer(srv, s)
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = srv.Serve(tr.RPCListener())
	}()
	stop = sync.OnceFunc(func() {
		srv.Stop()
		require.NoError(t, tr.Close())
		<-done
	})
	t.Cleanup(stop)
	r.setRemote(tr.Addr().String())
	return tr.Addr(), stop
}

func newPool(t *testing.T, r *fakeResolver, clusterID string) *Pool {
	t.Helper()
	p := New(Config{Transport: listen(t, r, clusterID, "127.0.0.1:0"), Resolver: r})
	t.Cleanup(func() { require.NoError(t, p.Close()) })
	return p
}

func readIndex(ctx context.Context, p *Pool) (uint64, error) {
	c, err := p.Client(remoteID)
	if err != nil {
		return 0, err
	}
	res, err := c.ReadMetadataIndex(ctx, &nodev1.ReadMetadataIndexRequest{}, grpc.WaitForReady(true))
	return res.GetIndex(), err
}

func TestRPCThroughPool(t *testing.T) {
	r := &fakeResolver{byNode: map[string]string{}}
	s := &service{index: 7, deadline: make(chan time.Time, 1)}
	boundAddr, _ := serve(t, r, "127.0.0.1:0", s)
	p := newPool(t, r, "C")
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	index, err := readIndex(ctx, p)
	require.NoError(t, err)
	require.EqualValues(t, 7, index)
	want, _ := ctx.Deadline()
	require.WithinDuration(t, want, <-s.deadline, 5*time.Second, "the deadline is propagated")

	first, err := p.Client(remoteID)
	require.NoError(t, err)
	again, err := p.ClientAt(boundAddr.String())
	require.NoError(t, err)
	require.Equal(t, first, again, "each node has one connection")

	large, err := first.Fetch(ctx, &nodev1.FetchRequest{})
	require.NoError(t, err)
	require.Len(t, large.GetRecordBatches(), 20<<20)
	_, err = first.Append(ctx, &nodev1.AppendRequest{})
	require.Equal(t, codes.Unimplemented, status.Code(err), "status codes are preserved")
}

func TestUnknownAndForeignNodes(t *testing.T) {
	r := &fakeResolver{byNode: map[string]string{}}
	serve(t, r, "127.0.0.1:0", &service{})
	p := newPool(t, r, "another")
	_, err := p.Client("n3")
	require.ErrorIs(t, err, ErrUnknownNode)
	c, err := p.Client(remoteID)
	require.NoError(t, err)
	_, err = c.ReadMetadataIndex(t.Context(), &nodev1.ReadMetadataIndexRequest{})
	require.Equal(t, codes.Unavailable, status.Code(err))
	require.ErrorContains(t, err, transport.ErrWrongCluster.Error())
}

// freeAddr returns a free loopback address below the ephemeral port range, so that a node can restart on it.
func freeAddr(t *testing.T) string {
	t.Helper()
	for range 1000 {
		l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", fmt.Sprintf("127.0.0.1:%d", 22000+rand.IntN(10000)))
		if err == nil {
			require.NoError(t, l.Close())
			return l.Addr().String()
		}
	}
	require.Fail(t, "no free port")
	return ""
}

// The same pool reaches a node that restarts at the same or a different address.
func TestReconnectAfterRestart(t *testing.T) {
	r := &fakeResolver{byNode: map[string]string{}}
	boundAddr, stop := serve(t, r, freeAddr(t), &service{index: 1})
	p := newPool(t, r, "C")
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	_, err := readIndex(ctx, p)
	require.NoError(t, err)
	stop()
	c, err := p.Client(remoteID)
	require.NoError(t, err)
	_, err = c.ReadMetadataIndex(ctx, &nodev1.ReadMetadataIndexRequest{})
	require.Equal(t, codes.Unavailable, status.Code(err))

	_, stop = serve(t, r, boundAddr.String(), &service{index: 2})
	index, err := readIndex(ctx, p)
	require.NoError(t, err)
	require.EqualValues(t, 2, index)
	stop()

	serve(t, r, "127.0.0.1:0", &service{index: 3})
	index, err = readIndex(ctx, p)
	require.NoError(t, err)
	require.EqualValues(t, 3, index)
}

func TestClosedPool(t *testing.T) {
	r := &fakeResolver{byNode: map[string]string{remoteID: "127.0.0.1:1"}}
	p := newPool(t, r, "C")
	c, err := p.Client(remoteID)
	require.NoError(t, err)
	require.NoError(t, p.Close())
	require.NoError(t, p.Close())
	_, err = c.ReadMetadataIndex(t.Context(), &nodev1.ReadMetadataIndexRequest{})
	require.Equal(t, codes.Canceled, status.Code(err))
	_, err = p.Client(remoteID)
	require.ErrorIs(t, err, ErrClosed)
}

func TestConnectionsToFormerAddressesAreClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := New(Config{}) // It makes no RPC, and so never dials.
		defer func() { require.NoError(t, p.Close()) }()
		use := func(addr string) *pooledConn {
			_, err := p.ClientAt(addr)
			require.NoError(t, err)
			return p.conns[addr]
		}
		stable, former := use("stable"), use("former")
		for i := range 10 {
			<-time.After(unusedConnAge * 2 / 3)
			use(fmt.Sprint("restarted-", i))
			require.Same(t, stable, use("stable"))
		}
		require.Len(t, p.conns, 3)
		require.Equal(t, connectivity.Shutdown, former.GetState())
	})
}
