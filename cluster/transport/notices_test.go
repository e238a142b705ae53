package transport

import (
	"bufio"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

const pipelineTerm = 3

// pipelineFixture is a pipeline to a fake follower. It must run in a synctest bubble.
type pipelineFixture struct {
	*pipeline
	t        *testing.T
	requests chan *raft.AppendEntriesRequest
	rejects  atomic.Bool
}

func withPipeline(t *testing.T, g Group, test func(*testing.T, *pipelineFixture)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		client, server := net.Pipe()
		r := &RaftTransport{cfg: RaftConfig{Group: g, Log: syncedLog{}, RepeatInterval: time.Second}}
		f := &pipelineFixture{
			pipeline: r.openPipeline("n2/B", newAppendConn(newConnListener(nil, nil).own(client))),
			t:        t, requests: make(chan *raft.AppendEntriesRequest, 100),
		}
		defer func() { require.NoError(t, f.Close()) }()
		go f.follow(server)
		<-time.After(time.Second) // The first round of sendNotices ends.
		test(t, f)
	})
}

func (f *pipelineFixture) follow(conn net.Conn) {
	in, out := bufio.NewReader(conn), bufio.NewWriter(conn)
	dec, enc := codec.NewDecoder(in, msgpack()), codec.NewEncoder(out, msgpack())
	for {
		rpc, err := readRequest(in, dec, new(requestReader))
		if err != nil {
			return
		}
		f.requests <- rpc.Command.(*raft.AppendEntriesRequest)
		if errors.Join(enc.Encode(""), enc.Encode(raft.AppendEntriesResponse{Success: !f.rejects.Load()}), out.Flush()) != nil {
			return
		}
	}
}

// span describes a request by its previous index, its number of entries and its commit index.
type span struct{ prev, entries, commit uint64 }

// submit passes a request to the pipeline, as Raft does.
func (f *pipelineFixture) submit(s span) {
	f.t.Helper()
	a := &raft.AppendEntriesRequest{Term: pipelineTerm, PrevLogEntry: s.prev, PrevLogTerm: pipelineTerm, LeaderCommitIndex: s.commit}
	for i := range s.entries {
		a.Entries = append(a.Entries, &raft.Log{Index: s.prev + 1 + i, Term: pipelineTerm})
	}
	future, err := f.AppendEntries(a, new(raft.AppendEntriesResponse))
	require.NoError(f.t, err)
	require.NoError(f.t, future.Error())
}

// requireReceived checks the requests that the follower has received since the last call.
func (f *pipelineFixture) requireReceived(want ...span) {
	f.t.Helper()
	synctest.Wait()
	var got []span
	for len(f.requests) > 0 {
		a := <-f.requests
		require.EqualValues(f.t, pipelineTerm, a.PrevLogTerm)
		got = append(got, span{a.PrevLogEntry, uint64(len(a.Entries)), a.LeaderCommitIndex})
	}
	require.Equal(f.t, want, got)
}

func TestMetadataCommitIsAnnouncedAtOnce(t *testing.T) {
	withPipeline(t, Metadata, func(t *testing.T, f *pipelineFixture) {
		t.Helper()
		f.submit(span{10, 2, 10})
		<-f.Consumer()
		f.owner.AnnounceCommit(11, pipelineTerm)
		f.requireReceived(span{10, 2, 10}, span{12, 0, 11})
		f.rejects.Store(true)
		f.owner.AnnounceCommit(12, pipelineTerm)
		require.False(t, (<-f.Consumer()).Response().Success, "Raft gets the response to a notice only if it has failed")
	})
}

// The oldest release would commit whatever its log has up to the commit index, even an earlier leader's entries.
func TestNoticeCoversOnlySentEntries(t *testing.T) {
	withPipeline(t, Metadata, func(_ *testing.T, f *pipelineFixture) {
		f.submit(span{10, 1, 10})
		f.owner.AnnounceCommit(13, pipelineTerm)
		f.requireReceived(span{10, 1, 10}, span{11, 0, 11})
		f.submit(span{11, 2, 10}) // Raft built this request before the commit.
		f.requireReceived(span{11, 2, 13})
	})
}

// A deposed leader applies its successor's entry 11, while the follower has the deposed leader's own entry 11.
func TestSuccessorsEntryIsNotAnnounced(t *testing.T) {
	withPipeline(t, Metadata, func(_ *testing.T, f *pipelineFixture) {
		f.submit(span{10, 1, 10})
		f.owner.AnnounceCommit(11, pipelineTerm+1)
		f.requireReceived(span{10, 1, 10})
		f.submit(span{11, 1, 10})
		f.requireReceived(span{11, 1, 10})
	})
}

func TestShardNoticeWaitsForNextEntry(t *testing.T) {
	withPipeline(t, Shard(1), func(_ *testing.T, f *pipelineFixture) {
		for prev := uint64(10); prev < 30; prev++ {
			f.submit(span{prev, 1, prev})
			f.owner.AnnounceCommit(prev+1, pipelineTerm)
			<-time.After(shardNoticeDelay / 3)
			f.requireReceived(span{prev, 1, prev})
		}
		<-time.After(2 * shardNoticeDelay)
		f.requireReceived(span{30, 0, 30})
	})
}

func TestShardNoticeWaitsForDelayedEntry(t *testing.T) {
	withPipeline(t, Shard(1), func(_ *testing.T, f *pipelineFixture) {
		const delay = 16 * time.Millisecond
		synctest.Wait()
		f.owner.commitDelay = func() time.Duration { return delay }
		f.submit(span{10, 1, 10})
		f.owner.AnnounceCommit(11, pipelineTerm)
		<-time.After(2 * delay)
		f.requireReceived(span{10, 1, 10})
		<-time.After(shardNoticeDelay)
		f.requireReceived(span{11, 0, 11})
	})
}

func TestRedundantRequestsAreDropped(t *testing.T) {
	withPipeline(t, Shard(1), func(_ *testing.T, f *pipelineFixture) {
		idle := span{11, 0, 11}
		f.submit(span{10, 1, 10})
		f.requireReceived(span{10, 1, 10})
		for _, cause := range []func(){
			func() {}, // The commit index is new.
			func() { <-time.After(f.owner.cfg.RepeatInterval) },
			func() { f.owner.repeatCommitIndex("n2/B") },
		} {
			cause()
			<-time.After(minIdleGap)
			f.submit(idle)
			<-time.After(minIdleGap)
			f.submit(idle)
			f.requireReceived(idle)
		}
	})
}

// Raft must find out that a pipeline is broken even though it has nothing new to send.
func TestFailedHeartbeatProbesPipeline(t *testing.T) {
	r := &addresses{}
	a, b := listen(t, r, "C"), listen(t, r, "C")
	leader, follower := startResponder(t, a, Shard(1), "n1/A"), startResponder(t, b, Shard(1), "n2/B")
	leader.cfg.RepeatInterval = time.Hour
	addr := ServerAddress("n2/B", b.Addr().String())
	p, err := leader.AppendEntriesPipeline("n2/B", addr)
	require.NoError(t, err)
	defer func() { require.NoError(t, p.Close()) }()
	repeat := func() error {
		<-time.After(minIdleGap)
		f, err := p.AppendEntries(&raft.AppendEntriesRequest{Term: 1, PrevLogEntry: 1}, new(raft.AppendEntriesResponse))
		if err != nil {
			return err
		}
		return f.Error()
	}
	require.NoError(t, repeat())
	require.NoError(t, follower.Close())
	require.NoError(t, repeat(), "the request is dropped")
	heartbeat := &raft.AppendEntriesRequest{RPCHeader: raft.RPCHeader{Addr: []byte("n1")}, Term: 1}
	require.Error(t, leader.AppendEntries("n2/B", addr, heartbeat, new(raft.AppendEntriesResponse)))
	require.Error(t, repeat())
}

// If the requests of a leader transfer were dropped, Raft would spin until the follower has caught up.
func TestImmediateRepetitionsAreSent(t *testing.T) {
	withPipeline(t, Shard(1), func(_ *testing.T, f *pipelineFixture) {
		idle := span{11, 0, 11}
		f.submit(idle)
		f.submit(idle)
		f.requireReceived(idle, idle)
	})
}

// A follower that has not heard from its leader for a while may be a candidate, even though its response reports success.
func TestSilenceProbesPipeline(t *testing.T) {
	r := &addresses{}
	a, b := listen(t, r, "C"), listen(t, r, "C")
	leader := startResponder(t, a, Shard(1), "n1/A")
	leader.cfg.RepeatInterval = time.Hour
	candidate, err := b.Raft(RaftConfig{Group: Shard(1), ReplicaID: "n2/B", Addr: b.Addr().String(), Log: syncedLog{}})
	require.NoError(t, err)
	defer func() { require.NoError(t, candidate.Close()) }()
	candidate.SetHeartbeatHandler(func(raft.RPC) { t.Error("the heartbeat was not intercepted") })
	candidate.Serve(&fakeMember{state: raft.Candidate, term: 1})
	addr := ServerAddress("n2/B", b.Addr().String())
	p, err := leader.AppendEntriesPipeline("n2/B", addr)
	require.NoError(t, err)
	defer func() { require.NoError(t, p.Close()) }()

	leader.recordResponse("n2/B", followerResponse{sentAt: time.Now().Add(-time.Hour / 2)})
	for _, wasSilent := range []bool{true, false} {
		heartbeat := &raft.AppendEntriesRequest{RPCHeader: raft.RPCHeader{Addr: []byte("n1")}, Term: 1}
		require.NoError(t, leader.AppendEntries("n2/B", addr, heartbeat, new(raft.AppendEntriesResponse)))
		require.Equal(t, wasSilent, leader.pipelines[0].mustRepeat.Swap(false))
	}
}
