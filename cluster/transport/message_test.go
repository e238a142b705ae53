package transport

import (
	"bufio"
	"bytes"
	"net"
	"reflect"
	"testing"
	"time"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

func exampleRequests() map[byte]any {
	h := appendOf().RPCHeader
	return map[byte]any{
		rpcRequestVote:     &raft.RequestVoteRequest{RPCHeader: h, Term: 7, LastLogIndex: 300, LastLogTerm: 6},
		rpcRequestPreVote:  &raft.RequestPreVoteRequest{RPCHeader: h, Term: 7, LastLogIndex: 300, LastLogTerm: 6},
		rpcInstallSnapshot: &raft.InstallSnapshotRequest{RPCHeader: h, Term: 7, LastLogIndex: 300, Configuration: []byte("members"), Size: 9},
		rpcTimeoutNow:      &raft.TimeoutNowRequest{RPCHeader: h},
	}
}

func emptyLike(message any) any { return reflect.New(reflect.TypeOf(message).Elem()).Interface() }

// checkMessage checks that no flipped bit changes a message, and that older releases can read and write it.
func checkMessage(t *testing.T, prefix []byte, kind byte, want any, decode func([]byte) (any, error)) {
	t.Helper()
	intact, err := new(messageEncoder).appendTo(bytes.Clone(prefix), kind, want)
	require.NoError(t, err)
	for bit := range 8 * len(intact) {
		b := bytes.Clone(intact)
		b[bit/8] ^= 1 << (bit % 8)
		if got, err := decode(b); err == nil {
			require.Equal(t, want, got, "bit %d", bit)
		}
	}
	byLibrary := emptyLike(want)
	require.NoError(t, codec.NewDecoder(bytes.NewReader(intact[len(prefix):]), new(codec.MsgpackHandle)).Decode(byLibrary))
	require.Equal(t, want, byLibrary)
	old := bytes.NewBuffer(prefix)
	require.NoError(t, codec.NewEncoder(old, new(codec.MsgpackHandle)).Encode(want))
	for _, b := range [][]byte{intact, old.Bytes()} {
		got, err := decode(b)
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
}

// replayedConn is a connection that has received the given bytes.
type replayedConn struct {
	net.Conn
	in *bytes.Reader
}

func (c replayedConn) Read(b []byte) (int, error)    { return c.in.Read(b) }
func (replayedConn) SetReadDeadline(time.Time) error { return nil }

func TestMessagesHaveCompatibleChecksums(t *testing.T) {
	for kind, request := range exampleRequests() {
		checkMessage(t, []byte{kind}, kind, request, decodeRequest)
	}
	for _, response := range []any{
		&raft.AppendEntriesResponse{Term: 7, LastLog: 300}, &raft.RequestVoteResponse{Term: 7}, &raft.RequestPreVoteResponse{Term: 7},
		&raft.InstallSnapshotResponse{Term: 7}, &raft.TimeoutNowResponse{},
	} {
		checkMessage(t, []byte{packString}, anyResponse, response, func(b []byte) (any, error) {
			got := emptyLike(response)
			return got, newAppendConn(&ownedConn{Conn: replayedConn{in: bytes.NewReader(b)}}).readResponse(got, time.Time{})
		})
	}
}

// The checksum is part of the wire format, so it must not depend on how this release encodes a struct.
func TestGoldenMessage(t *testing.T) {
	const golden = "\x82\xa8Checksum\xcf\x00\x00\x00\x06\xc4\x21\x44\xbb\xa4Term\x07"
	require.NoError(t, verifyMessage(bufio.NewReader(bytes.NewBufferString(golden)), rpcRequestVote))
	require.ErrorIs(t, verifyMessage(bufio.NewReader(bytes.NewBufferString(golden)), rpcTimeoutNow), errChecksum)
}
