package transport

import (
	"bytes"
	"io"
	"slices"
	"testing"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

// Older releases encode all requests with hashicorp/raft, and a later release may add fields.
func TestDecodeLibraryEncoding(t *testing.T) {
	for _, want := range []*raft.AppendEntriesRequest{
		{Term: 1}, appendOf(), appendOf(1, 5000), appendOf(slices.Repeat([]int{1}, 15)...), appendOf(slices.Repeat([]int{1}, maxEntries)...),
	} {
		later := struct {
			*raft.AppendEntriesRequest
			More []string
		}{want, []string{"a", "b"}}
		for _, sent := range []any{want, later} {
			for _, oldTime := range []bool{false, true} {
				h := new(codec.MsgpackHandle)
				h.TimeNotBuiltin = oldTime
				b := bytes.NewBuffer([]byte{rpcAppendEntries})
				require.NoError(t, codec.NewEncoder(b, h).Encode(sent))
				got, err := decodeRequest(b.Bytes())
				require.NoError(t, err)
				require.Equal(t, want, got)
			}
		}
	}
}

func TestCorruptLengthsAreRejected(t *testing.T) {
	for name, entries := range map[string]string{
		"16 million entries": "\xdd\x01\x00\x00\x00", "one too many": "\xdc\x04\x01", "a map": "\xdf\x01\x00\x00\x00", "a missing entry": "\x91\xc0",
		"oversized timestamp": "\x91\x81\xaaAppendedAt\xc6\x08\x00\x00\x00", "oversized timestamp string": "\x91\x81\xaaAppendedAt\xdb\x08\x00\x00\x00",
	} {
		_, err := decodeRequest([]byte("\x00\x81\xa7Entries" + entries))
		require.ErrorIs(t, err, errMalformedAppend, name)
	}
}

func TestTruncatedAppendIsRejected(t *testing.T) {
	intact := bytes.Join(new(encoder).encode(appendOf(3, 40)), nil)
	for n := range intact {
		_, err := decodeRequest(intact[:n])
		require.Error(t, err, n)
	}
}

func TestLargeEntriesAreReadInFull(t *testing.T) {
	want := appendOf(0, copyBelow-1, copyBelow, 3*readBufferBytes+1)
	got, err := decodeRequest(bytes.Join(new(encoder).encode(want), nil))
	require.NoError(t, err)
	require.Equal(t, want, got)
	_, err = decodeRequest([]byte("\x00\x81\xa7Entries\x91\x81\xa4Data\xc6\x00\x01\x00\x00short"))
	require.ErrorIs(t, err, io.EOF)
}
