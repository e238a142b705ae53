package transport

import (
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

// After a follower rejects an entry, the leader stops consuming responses but sends a few more requests. If those
// requests blocked, the leader would never replicate to that follower again.
func TestPipelineDoesNotBlockWithoutConsumer(t *testing.T) {
	r := &addresses{}
	a, b := listen(t, r, "C"), listen(t, r, "C")
	leader := startResponder(t, a, Shard(1), "n1/A")
	startResponder(t, b, Shard(1), "n2/B")
	p, err := leader.AppendEntriesPipeline("n2/B", ServerAddress("n2/B", b.Addr().String()))
	require.NoError(t, err)
	const requests = 10 * maxInflight
	sent := make(chan error, 1)
	go func() {
		for i := range uint64(requests) {
			if _, err := p.AppendEntries(&raft.AppendEntriesRequest{Term: i}, new(raft.AppendEntriesResponse)); err != nil {
				sent <- err
				return
			}
		}
		sent <- nil
	}()
	select {
	case err := <-sent:
		require.NoError(t, err)
	case <-time.After(20 * time.Second):
		t.Error("a request is blocked")
	}
	for i := range uint64(requests) { // A late consumer still gets all responses, in order.
		f := <-p.Consumer()
		require.NoError(t, f.Error())
		require.Equal(t, i, f.Request().Term)
	}
	require.NoError(t, p.Close())
	require.NoError(t, p.Close())
}

func TestPipelineLimitsRequestsInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, server := net.Pipe()
		r := &RaftTransport{cfg: RaftConfig{Log: syncedLog{}}}
		p := r.openPipeline("n2/B", newAppendConn(newConnListener(nil, nil).own(client)))
		defer func() { require.NoError(t, p.Close()) }()
		go func() { _, _ = io.Copy(io.Discard, server) }()
		var started atomic.Int64
		go func() {
			for err := error(nil); err == nil; {
				started.Add(1)
				_, err = p.AppendEntries(&raft.AppendEntriesRequest{Entries: []*raft.Log{{}}}, new(raft.AppendEntriesResponse))
			}
		}()
		synctest.Wait()
		require.EqualValues(t, maxInflight, started.Load())

		var response []byte
		enc := codec.NewEncoderBytes(&response, msgpack())
		enc.MustEncode("")
		enc.MustEncode(raft.AppendEntriesResponse{Success: true})
		_, err := server.Write(response)
		require.NoError(t, err)
		synctest.Wait()
		require.EqualValues(t, maxInflight+1, started.Load(), "a response frees one slot")
	})
}

// After a response with an error, that request and all later ones fail.
func TestPipelineStopsOnError(t *testing.T) {
	client, server := net.Pipe()
	r := &RaftTransport{cfg: RaftConfig{Log: syncedLog{}}}
	p := r.openPipeline("n2/B", newAppendConn(newConnListener(nil, nil).own(client)))
	var wg sync.WaitGroup
	defer wg.Wait()
	defer func() { require.NoError(t, p.Close()) }()
	wg.Go(func() { _, _ = io.Copy(io.Discard, server) })
	var responses []byte
	enc := codec.NewEncoderBytes(&responses, msgpack())
	for _, reason := range []string{"", "disk failed", ""} {
		_, err := p.AppendEntries(&raft.AppendEntriesRequest{}, new(raft.AppendEntriesResponse))
		require.NoError(t, err)
		require.NoError(t, errors.Join(enc.Encode(reason), enc.Encode(raft.AppendEntriesResponse{Success: true})))
	}
	_, err := server.Write(responses)
	require.NoError(t, err)
	require.True(t, (<-p.Consumer()).Response().Success)
	for range 2 {
		f := <-p.Consumer()
		require.EqualError(t, f.Error(), "disk failed")
		require.False(t, f.Response().Success)
	}
	_, err = p.AppendEntries(&raft.AppendEntriesRequest{}, new(raft.AppendEntriesResponse))
	require.Error(t, err)
}
