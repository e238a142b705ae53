package auth

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm/access"
)

func TestScopeAgreesWithAllows(t *testing.T) {
	f := newFixture(t)
	_, err := f.Admin().ChangeACLs(f.root(), nil, []access.ACL{{User: access.Anonymous, Type: access.Topics, Name: "public", Operation: access.Read}})
	require.NoError(t, err)
	callers := []Caller{
		{},
		SocketCaller(), f.bearer(0), Caller{}.WithHeader("Bearer wrong"),
		certificateCaller("root"), certificateCaller("alice"), certificateCaller("bob"), certificateCaller("Billing Service"),
	}
	for _, mode := range []access.Mode{access.Off, access.Observe, access.Enforce} {
		require.NoError(t, f.Admin().SetMode(f.root(), mode))
		for _, f.cfg.RequireCredentials = range []bool{true, false} {
			for i, c := range callers {
				for _, name := range []string{"t", "public", "other"} {
					ctx, r := f.as(c), access.Topic(name)
					require.Equal(t, f.Allows(ctx, access.Describe, r), f.Scope(ctx).Allows(access.Describe, r), "caller %d, topic %s, mode %s", i, name, mode)
				}
			}
		}
	}
}
