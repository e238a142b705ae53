package transport

import (
	"io"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

func TestWindowFollowsTheRoundTrip(t *testing.T) {
	for _, tc := range []struct {
		name       string
		roundTrip  time.Duration
		entryBytes int
		want       int64
	}{
		{"no heartbeat yet", 0, 1, 8},
		{"fast link", 900 * time.Microsecond, 1, 8},
		{"zones", 2 * time.Millisecond, 1, 24},
		{"regions", 50 * time.Millisecond, 1, 64},
		{"large entries", 50 * time.Millisecond, 1 << 20, 16},
		{"lagging follower", 50 * time.Millisecond, 4 << 20, 8},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				client, server := net.Pipe()
				r := &RaftTransport{cfg: RaftConfig{Log: syncedLog{}}}
				p := r.openPipeline("n2/B", newAppendConn(newConnListener(nil, nil).own(client)))
				defer func() { require.NoError(t, p.Close()) }()
				r.observeRoundTrip("n2/B", tc.roundTrip)
				r.observeRoundTrip("n3/C", time.Second)
				go func() { _, _ = io.Copy(io.Discard, server) }()
				var started atomic.Int64
				go func() {
					entries := []*raft.Log{{Data: make([]byte, tc.entryBytes)}}
					for err := error(nil); err == nil; {
						started.Add(1)
						_, err = p.AppendEntries(&raft.AppendEntriesRequest{Entries: entries}, new(raft.AppendEntriesResponse))
					}
				}()
				synctest.Wait()
				require.Equal(t, tc.want, started.Load())
				require.EqualValues(t, p.window.size(), r.Window())

				var response []byte
				enc := codec.NewEncoderBytes(&response, msgpack())
				enc.MustEncode("")
				enc.MustEncode(raft.AppendEntriesResponse{Success: true})
				_, err := server.Write(response)
				require.NoError(t, err)
				synctest.Wait()
				require.Equal(t, tc.want+1, started.Load(), "a response frees one slot")
			})
		})
	}
}

func TestOnlyHeartbeatsMeasureTheRoundTrip(t *testing.T) {
	r := &addresses{}
	a, b := listen(t, r, "C"), listen(t, r, "C")
	leader, target := startResponder(t, a, Shard(1), "n1/A"), ServerAddress("n2/B", b.Addr().String())
	startResponder(t, b, Shard(1), "n2/B").SetHeartbeatHandler(func(rpc raft.RPC) { rpc.Respond(&raft.AppendEntriesResponse{Success: true}, nil) })
	p, err := leader.AppendEntriesPipeline("n2/B", target)
	require.NoError(t, err)
	defer func() { require.NoError(t, p.Close()) }()
	w, header := &p.(*pipeline).window, raft.RPCHeader{Addr: []byte("n1")}

	require.NoError(t, leader.AppendEntries("n2/B", target, &raft.AppendEntriesRequest{RPCHeader: header}, new(raft.AppendEntriesResponse)))
	require.Zero(t, w.roundTrip.Load())
	require.NoError(t, leader.AppendEntries("n2/B", target, &raft.AppendEntriesRequest{RPCHeader: header, Term: 1}, new(raft.AppendEntriesResponse)))
	require.Positive(t, w.roundTrip.Load())
}

func TestNearestFollowerSetsTheWindowForProposals(t *testing.T) {
	r := &RaftTransport{}
	require.Equal(t, minWindow, r.Window())
	r.pipelines = []*pipeline{{follower: "near"}, {follower: "far"}}
	r.observeRoundTrip("near", 2*time.Millisecond)
	r.observeRoundTrip("far", 50*time.Millisecond)
	require.Equal(t, 24, r.Window())
}

func TestLateHeartbeatsDoNotOpenTheWindow(t *testing.T) {
	var w window
	for range 10 {
		w.observe(300 * time.Microsecond)
		w.observe(time.Second)
		w.observe(time.Second)
		require.EqualValues(t, minWindow, w.size())
	}
	for range 15 {
		w.observe(20 * time.Millisecond)
	}
	require.EqualValues(t, MaxWindow, w.size(), "the link has become slow")
	w.observe(300 * time.Microsecond)
	require.EqualValues(t, minWindow, w.size())
}
