package client_test

import (
	"context"
	"path"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/client/clienttest"
)

// lockDuration is the default of queues.
const lockDuration = 30 * time.Second

// rpc is a request that a fault can fail, delay or serve.
type rpc struct {
	node   int
	method string
	req    any
	serve  func() (any, error)
	// hang waits until the client cancels the request.
	hang func() (any, error)
}

// workerFixture is a two-node cluster on a virtual clock. The queue q consumes topic t, whose two partitions are in
// different shards. The client is given only the first node.
type workerFixture struct {
	*client.Client

	t       *testing.T
	cluster *clienttest.Cluster
	admin   *client.Admin
	fault   atomic.Pointer[func(rpc) (any, error)]

	mu       sync.Mutex
	outcomes []client.Outcome
}

func testWorker(t *testing.T, cfg client.Config, test func(*testing.T, *workerFixture)) {
	t.Helper()
	f := &workerFixture{cluster: clienttest.New()}
	nodes := []*clienttest.Node{f.cluster.Start(t), f.cluster.Start(t)}
	synctest.Test(t, func(t *testing.T) {
		cfg.Addrs = []string{nodes[0].Addr()}
		cfg.Dial = serveInMemory(t, nodes, func(node int) grpc.ServerOption { return grpc.UnaryInterceptor(f.interceptor(node)) })
		f.t, f.Client = t, newClient(t, cfg)
		f.admin = client.NewAdmin(f.Client)
		_, err := f.admin.CreateTopic(t.Context(), "t", 2, nil)
		require.NoError(t, err)
		require.NoError(t, f.admin.CreateQueue(t.Context(), "q", []string{"t"}, map[string]string{"share.retry.backoff.ms": "0"}))
		test(t, f)
	})
}

func (f *workerFixture) interceptor(node int) grpc.UnaryServerInterceptor {
	return func(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
		fault := f.fault.Load()
		if fault == nil {
			return handler(ctx, req)
		}
		return (*fault)(rpc{
			node: node, method: path.Base(info.FullMethod), req: req,
			serve: func() (any, error) { return handler(ctx, req) },
			hang:  func() (any, error) { <-ctx.Done(); return nil, ctx.Err() },
		})
	}
}

// inject passes the requests of a method, or all requests if method is empty, to fault.
func (f *workerFixture) inject(method string, fault func(rpc) (any, error)) {
	f.fault.Store(new(func(r rpc) (any, error) {
		if method == "" || r.method == method {
			return fault(r)
		}
		return r.serve()
	}))
}

func (f *workerFixture) set(config, value string) {
	require.NoError(f.t, f.admin.AlterQueue(f.t.Context(), "q", client.QueueChange{Set: map[string]string{config: value}}))
}

func (f *workerFixture) add(partition int32, n int, headers ...client.Header) {
	p, err := client.NewProducer(f.Client, client.ProducerConfig{Partitioner: client.Manual})
	require.NoError(f.t, err)
	for range n {
		require.NoError(f.t, p.Produce(f.t.Context(), &client.Record{Topic: "t", Partition: partition, Headers: headers}, nil))
	}
	require.NoError(f.t, p.Close(f.t.Context()))
}

func (f *workerFixture) counts() client.QueueCounts {
	q, err := f.admin.DescribeQueue(f.t.Context(), "q")
	require.NoError(f.t, err)
	return q.Counts
}

// start runs a worker. The result stops it, and returns the error of Run.
func (f *workerFixture) start(cfg client.WorkerConfig, handle client.Handler) (stop func() error) {
	cfg.Queue, cfg.OnOutcome = "q", func(_ client.Delivery, o client.Outcome) {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.outcomes = append(f.outcomes, o)
	}
	w, err := client.NewWorker(f.Client, cfg)
	require.NoError(f.t, err)
	ctx, cancel := context.WithCancel(f.t.Context())
	done := make(chan error, 1)
	go func() { done <- w.Run(ctx, handle) }()
	stop = sync.OnceValue(func() error { cancel(); return <-done })
	f.t.Cleanup(func() { _ = stop() })
	synctest.Wait()
	return stop
}

// after lets time pass, and returns all outcomes so far.
func (f *workerFixture) after(d time.Duration) []client.Outcome {
	<-time.After(d)
	synctest.Wait()
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.outcomes)
}

func accepted(n int) []client.Outcome {
	return slices.Repeat([]client.Outcome{{Action: client.SettleAccept}}, n)
}

// workFor returns a handler that succeeds after d, unless it is canceled.
func workFor(d time.Duration) client.Handler {
	return func(ctx context.Context, _ client.Delivery) error {
		select {
		case <-time.After(d):
		case <-ctx.Done():
		}
		return context.Cause(ctx)
	}
}
