package transport

import (
	"bytes"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

// A flipped bit either fails the request or changes nothing that a follower acts on.
func TestEveryFlippedBitIsDetected(t *testing.T) {
	want := appendOf(3, 40)
	intact := bytes.Join(new(encoder).encode(want), nil)
	for bit := 8; bit < 8*len(intact); bit++ { // The first byte is the type of the RPC.
		b := bytes.Clone(intact)
		b[bit/8] ^= 1 << (bit % 8)
		decoded, err := decodeRequest(b)
		if err != nil {
			continue
		}
		got := decoded.(*raft.AppendEntriesRequest)
		got.ProtocolVersion, got.Leader = want.ProtocolVersion, want.Leader //nolint:staticcheck // the library still sets it
		require.Equal(t, want, got, "bit %d", bit)
	}
}
