package transport

import (
	"bufio"
	"bytes"
	"os"
	"reflect"
	"testing"
	"time"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

// appendOf returns a request with every field set, and with entries of the given sizes.
func appendOf(sizes ...int) *raft.AppendEntriesRequest {
	a := &raft.AppendEntriesRequest{
		RPCHeader: raft.RPCHeader{ProtocolVersion: 3, ID: []byte("n1/A"), Addr: []byte("127.0.0.1:7000/A")},
		Leader:    []byte("leader"), //nolint:staticcheck // the library still sets it
		Term:      7, PrevLogEntry: 1 << 40, PrevLogTerm: 6, LeaderCommitIndex: 5, Entries: []*raft.Log{},
	}
	for i, n := range sizes {
		a.Entries = append(a.Entries, &raft.Log{
			Index: a.PrevLogEntry + 1 + uint64(i), Term: 7, Type: raft.LogBarrier, Data: bytes.Repeat([]byte{byte('a' + i)}, n),
			Extensions: []byte("x"), AppendedAt: time.Unix(1_800_000_000, 123).UTC(),
		})
	}
	return a
}

// Older releases decode requests with hashicorp/raft's receiver.
func TestLibraryDecodesEncoderOutput(t *testing.T) {
	require.Len(t, reflect.VisibleFields(reflect.TypeFor[raft.AppendEntriesRequest]()), 10, "the library's struct has changed; update the encoder")
	require.Equal(t, 6, reflect.TypeFor[raft.Log]().NumField(), "the library's struct has changed; update the encoder")
	var e encoder
	for _, want := range []*raft.AppendEntriesRequest{
		appendOf(), appendOf(1, copyBelow, copyBelow-1, 1<<20, 1<<20, 0, copyBelow-1), appendOf(3), {Entries: []*raft.Log{{}}},
	} {
		b := bytes.Join(e.encode(want), nil)
		require.Equal(t, rpcAppendEntries, b[0])
		got, in := new(raft.AppendEntriesRequest), bytes.NewReader(b[1:])
		require.NoError(t, codec.NewDecoder(in, new(codec.MsgpackHandle)).Decode(got))
		require.Equal(t, want, got)
		require.Zero(t, in.Len())
	}
}

func TestLargeEntriesAreNotCopied(t *testing.T) {
	a := appendOf(copyBelow)
	require.Same(t, &a.Entries[0].Data[0], &new(encoder).encode(a)[1][0])
}

func decodeRequest(b []byte) (any, error) {
	in, h := bufio.NewReader(bytes.NewReader(b)), msgpack()
	h.MaxInitLen = 1 << 10 // Otherwise the fuzzer spends its time zeroing memory.
	rpc, err := readRequest(in, codec.NewDecoder(in, h), new(requestReader))
	return rpc.Command, err
}

func TestGoldenAppend(t *testing.T) {
	for name, isCurrent := range map[string]bool{"append-entries.bin": false, "append-entries-checksum.bin": true} {
		golden, err := os.ReadFile("testdata/" + name)
		require.NoError(t, err)
		if isCurrent {
			require.Equal(t, golden, bytes.Join(new(encoder).encode(appendOf(3, 40)), nil))
		}
		got, err := decodeRequest(golden)
		require.NoError(t, err, name)
		require.Equal(t, appendOf(3, 40), got, name)
	}
}

// Releases that have this decoder but no checksums skip the field, because they do not know its name.
func TestChecksumCanBeSkipped(t *testing.T) {
	b := bytes.Join(new(encoder).encode(appendOf(3, 40)), nil)
	got, err := decodeRequest(bytes.Replace(b, []byte("Checksum"), []byte("NewField"), 1))
	require.NoError(t, err)
	require.Equal(t, appendOf(3, 40), got)
}

func FuzzReadCall(f *testing.F) {
	f.Add(bytes.Join(new(encoder).encode(appendOf(3, 40)), nil))
	f.Add([]byte("\x00\x81\xa7Entries\x91\xc0"))
	for kind, request := range exampleRequests() {
		b, err := new(messageEncoder).appendTo([]byte{kind}, kind, request)
		require.NoError(f, err)
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		rpc, _ := decodeRequest(b)
		if a, ok := rpc.(*raft.AppendEntriesRequest); ok {
			encoded := bytes.Join(new(encoder).encode(a), nil)
			again, err := decodeRequest(encoded)
			require.NoError(t, err)
			require.Equal(t, encoded, bytes.Join(new(encoder).encode(again.(*raft.AppendEntriesRequest)), nil))
		}
	})
}
