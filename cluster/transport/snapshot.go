package transport

import (
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// InstallSnapshot implements raft.Transport.
func (r *RaftTransport) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	conn, err := r.connect(id, target, nil)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	if err := conn.writeMessage(rpcInstallSnapshot, args); err != nil {
		return err
	}
	if err := writeSnapshotData(conn, data); err != nil {
		return err
	}
	// The follower responds only after it has stored and restored the snapshot.
	return conn.readResponse(resp, time.Now().Add(rpcTimeout*time.Duration(max(1, args.Size/raft.DefaultTimeoutScale))))
}

// writeSnapshotData gives each part of the data its own deadline. With one deadline for a large snapshot, a connection that
// was lost silently would delay the next attempt for minutes.
func writeSnapshotData(conn net.Conn, data io.Reader) error {
	for {
		if err := conn.SetWriteDeadline(time.Now().Add(rpcTimeout)); err != nil {
			return err
		}
		if _, err := io.CopyN(conn, data, readBufferBytes); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
	}
}

// installVerified passes a snapshot to Raft, and verifies its data on the way. Raft makes the data its newest snapshot
// before the state machine reads it, but discards it after a read error. Invalid data therefore ends with an error
// instead of io.EOF.
func (r *RaftTransport) installVerified(rpc raft.RPC, size int64) (raft.RPCResponse, error) {
	if r.cfg.VerifySnapshot == nil {
		return r.dispatch(rpc, r.queue)
	}
	received := &io.LimitedReader{R: rpc.Reader, N: size}
	verified, toRaft := io.Pipe()
	var invalid error
	var wg sync.WaitGroup
	wg.Go(func() {
		if invalid = r.cfg.VerifySnapshot(io.TeeReader(received, toRaft)); invalid != nil {
			toRaft.CloseWithError(fmt.Errorf("verify the received snapshot: %w", invalid))
			return
		}
		_, err := io.Copy(toRaft, received)
		toRaft.CloseWithError(err)
	})
	rpc.Reader = verified
	response, err := r.dispatch(rpc, r.queue)
	_ = verified.Close()
	wg.Wait()
	if err != nil {
		return response, err
	}
	_, err = io.Copy(io.Discard, received) // The leader reads the response only after it has sent everything.
	if invalid != nil && received.N == 0 {
		r.stream.t.corruptRequests.Inc()
	}
	return response, err
}
