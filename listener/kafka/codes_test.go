package kafka

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/shard"
)

// See "wrong-error" in docs/internals/traps.md.
func TestMovedMakesClientsLookForTheLeader(t *testing.T) {
	for _, err := range []error{shard.ErrMoved, &shard.MovedError{PartitionIDs: []uint64{1}}} {
		require.Equal(t, codeNotLeader, codeOf(err))
		require.Equal(t, codeNotLeader, fetchCode(err, 13))
		require.Equal(t, codeNotCoordinator, groupCode(err))
		require.Equal(t, codeNotCoordinator, transactionCode(err, kmsg.NewPtrEndTxnRequest()))
	}
}
