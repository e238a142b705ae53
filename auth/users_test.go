package auth

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
)

func (f *fixture) addACLs(list ...access.ACL) {
	f.t.Helper()
	_, err := f.Admin().ChangeACLs(f.root(), nil, list)
	require.NoError(f.t, err)
}

func TestDeletedUserHasNoAccessUntilItIsCreatedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.cfg.RequireCredentials = true
		everyone := access.ACL{User: "*", Host: "*", Type: access.Topics, Name: "t", Operation: access.Write}
		deny := access.ACL{User: "alice", Host: "*", Type: access.Topics, Name: "payroll", Operation: access.All, Deny: true}
		f.addACLs(everyone, deny)
		require.NoError(t, f.Admin().DeleteUser(f.root(), "alice"))
		require.Equal(t, []access.ACL{everyone, deny}, f.state().ACLs())
		require.Contains(t, f.log.String(), "remove ACL allow alice from *: write on topic t")
		for _, mode := range []access.Mode{access.Off, access.Observe, access.Enforce} {
			require.NoError(t, f.Admin().SetMode(f.root(), mode))
			require.Equal(t, reason.Unauthenticated, f.write(certificateCaller("alice")), mode)
			require.Equal(t, reason.None, f.write(certificateCaller("bob")), mode)
		}
		require.NoError(t, f.Admin().CreateUser(f.root(), "alice", false))
		require.Equal(t, reason.None, f.write(certificateCaller("alice")))
	})
}

func TestDeletionRemovesMoreACLsThanOneCommandHolds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		var list []access.ACL
		for i := range maxChanges + 1 {
			list = append(list, access.ACL{User: "alice", Type: access.Topics, Name: fmt.Sprint(i), Operation: access.Read})
		}
		for i := range 40 {
			list = append(list, access.ACL{User: "root", Type: access.Groups, Name: fmt.Sprint(i, strings.Repeat("g", 32000)), Operation: access.Read})
		}
		for part := range slices.Chunk(list, maxChanges) {
			f.addACLs(part...)
		}
		require.NoError(t, f.Admin().DeleteUser(f.root(), "alice"))
		require.Len(t, f.state().ACLs(), 40)
		require.ErrorContains(t, f.Admin().DeleteUser(f.root(), "root"), "last administrator")
		require.Len(t, f.state().ACLs(), 40, "a rejected deletion must remove nothing")
	})
}

func TestDisabledUserIsNotDeletedWhileNodesWouldIgnoreTheBan(t *testing.T) {
	meta := brokertest.NewMetadata(t)
	meta.SetFeatureLevel(t, fsm.FeatureLevelSafeDefaults-1)
	m, ctx := New(Config{Metadata: meta}).Admin(), t.Context()
	require.NoError(t, m.CreateUser(ctx, "alice", false))
	require.NoError(t, m.CreateUser(ctx, "bob", false))
	require.NoError(t, m.AlterUser(ctx, "bob", nil, new(true)))
	require.Equal(t, reason.FeatureLevelTooLow, reason.Of(m.DeleteUser(ctx, "bob")).Reason)
	require.NoError(t, m.DeleteUser(ctx, "alice"))
	require.False(t, meta.View().Access().Banned("alice"), "the states of the nodes would diverge")
	meta.FinishUpgrade(t)
	require.NoError(t, m.DeleteUser(ctx, "bob"))
	require.True(t, meta.View().Access().Banned("bob"))
}
