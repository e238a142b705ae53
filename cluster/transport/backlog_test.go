package transport

import (
	"io"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

// longLog is a leader with a large backlog. It counts the bytes that are read from its log.
type longLog struct {
	syncedLog
	fakeMember
	data []byte
	read atomic.Int64
}

func (*longLog) LastIndex() uint64 { return 10_000 }

func (l *longLog) GetLog(index uint64, out *raft.Log) error {
	*out = raft.Log{Index: index, Term: l.term, Data: l.data}
	l.read.Add(int64(len(l.data)))
	return nil
}

func newLongLog() (*longLog, *RaftTransport) {
	l := &longLog{fakeMember: fakeMember{term: 7}, data: make([]byte, backlogBytes/4)}
	r := &RaftTransport{cfg: RaftConfig{Log: l}, served: make(chan struct{})}
	r.Serve(l)
	return l, r
}

func TestBacklogExcludesSuccessorsEntries(t *testing.T) {
	l, r := newLongLog()
	for term, want := range map[uint64]int{l.term: 4, l.term - 1: 0} {
		a := &raft.AppendEntriesRequest{Term: term}
		r.addBacklog(a, l.LastIndex(), backlogBytes)
		require.Len(t, a.Entries, want)
	}
}

func TestStuckFollowerLoadsLimitedBacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, r := newLongLog()
		client, server := net.Pipe()
		p := r.openPipeline("n2/B", newAppendConn(newConnListener(nil, nil).own(client)))
		defer func() { require.NoError(t, p.Close()) }()
		go func() { _, _ = io.Copy(io.Discard, server) }()
		a := &raft.AppendEntriesRequest{Term: l.term}
		for i := range uint64(BatchEntries) {
			a.Entries = append(a.Entries, &raft.Log{Index: i + 1})
		}
		_, err := p.AppendEntries(a, new(raft.AppendEntriesResponse))
		if err == nil { // The timeout either fails a write or stops the backlog.
			require.False(t, (<-p.Consumer()).Response().Success)
		}
		require.InDelta(t, maxInflight*backlogBytes, l.read.Load(), backlogBytes)
	})
}
