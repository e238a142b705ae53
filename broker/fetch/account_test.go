package fetch

import (
	"errors"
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
	var one, many error
	require.Zero(t, testing.AllocsPerRun(100, func() {
		one = f.accountOne(ctx, r.served())
		many = f.account(ctx, dropOverQuota, 100, func(int) served { return r.served() })
	}))
	require.NoError(t, errors.Join(one, many))
}
