package shard

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/shard/txn"
)

func TestFencesOfLongIDsAreLimitedByTheirSize(t *testing.T) {
	fs, ref := newFences(), txn.Ref{ID: strings.Repeat("x", 20*txn.ShortIDBytes)}
	for ref.Producer.ID = range int64(maxFences/20 + 5) {
		fs.raise(ref, 0)
	}
	require.Len(t, fs.byKey, maxFences/20)
	require.True(t, fs.covers(ref))
	fs.expire(fenceRetentionMs + 1)
	require.Zero(t, fs.weight)
}
