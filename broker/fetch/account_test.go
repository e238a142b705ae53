package fetch

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/auth"
)

func TestAccountAllocatesNothing(t *testing.T) {
	f, ctx := newFixture(t), auth.WithCall(t.Context(), auth.SocketCaller(), "")
	f.Meta.CreateTopic(t, "t", 1, nil)
	f.write(t, "t", "a")
	r := f.fetch(t, 0)
	require.Positive(t, r.Bytes())
	reads := slices.Repeat([]PartitionRead{*r}, 100)
	var err error
	require.Zero(t, testing.AllocsPerRun(100, func() {
		err = f.accountPartition(ctx, r.ref, "", r.Bytes())
		f.accountFetch(ctx, reads)
	}))
	require.NoError(t, err)
	require.Equal(t, *r, reads[0])
}
