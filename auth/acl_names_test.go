package auth

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
)

func TestUnusualACLNamesWaitForTheirFeatureLevel(t *testing.T) {
	meta := brokertest.NewMetadata(t)
	meta.SetFeatureLevel(t, fsm.FeatureLevelSafeguards-1)
	admin, ctx := New(Config{Metadata: meta}).Admin(), WithCall(t.Context(), certificateCaller("root"), securityPrefix+"ChangeAcls")
	acls := []access.ACL{{User: "alice", Type: access.TransactionalIDs, Name: "Sink: größe@eu/1", Operation: access.Write}}
	_, err := admin.ChangeACLs(ctx, nil, acls)
	require.ErrorContains(t, err, "feature level 13")
	meta.FinishUpgrade(t)
	_, err = admin.ChangeACLs(ctx, nil, acls)
	require.NoError(t, err)
}

func TestOnlyKafkaClientsAddACLsThatMatchNoTopic(t *testing.T) {
	f := newFixture(t)
	acls := []access.ACL{{User: "alice", Type: access.Topics, Name: "*", Prefix: true, Operation: access.Read}}
	_, err := f.Admin().ChangeACLs(f.root(), nil, acls)
	require.ErrorContains(t, err, "a prefix must not contain *")
	require.NoError(t, f.Admin().AddKafkaACLs(f.root(), acls))
	require.False(t, Scope{state: f.View().Access(), user: "alice"}.AllowsAll(access.Read, access.Topics), "a prefix is never a wildcard")
	removed, err := f.Admin().ChangeACLs(f.root(), acls, nil)
	require.NoError(t, err)
	require.Equal(t, 1, removed)
}
