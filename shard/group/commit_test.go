package group

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// A commit that is truncated or has an invalid sequence is rejected instead of being decoded as a different commit.
func TestCorruptCommit(t *testing.T) {
	c := Commit{Group: "g", Committer: Committer{MemberID: "m1", Epoch: 3}, Offsets: []Offset{{PartitionID: 1, Offset: 10, Metadata: "m"}}}
	const offsetBytes = 18
	for _, sequence := range []int64{0, 7} {
		c.Committer.Sequence = sequence
		kind, body := c.Encode()
		for n := range len(body) - offsetBytes {
			_, err := DecodeCommit(kind, body[:n])
			require.ErrorIs(t, err, errCorrupt, "kind %d, truncated to %d bytes", kind, n)
		}
	}
	_, rest := (&Commit{Group: "g", Committer: Committer{MemberID: "m1", Epoch: 3}}).Encode()
	for name, sequence := range map[string]string{"0": "\x00\x00\x00\x00\x00\x00\x00\x00", "negative": "\xff\xff\xff\xff\xff\xff\xff\xff"} {
		_, err := DecodeCommit(KindNumberedCommit, append([]byte(sequence), rest...))
		require.ErrorIs(t, err, errCorrupt, name)
	}
}

// Offset metadata must be valid UTF-8, because snapshots store it as a protobuf string.
func TestCommitMetadataMustBeUTF8(t *testing.T) {
	c := Commit{Group: "g", Offsets: []Offset{{PartitionID: 1, Metadata: "café"}}}
	require.NoError(t, c.Check())
	c.Offsets[0].Metadata = "caf\xe9"
	require.Error(t, c.Check())
}
