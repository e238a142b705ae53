package auth

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
)

func TestSubjectACLsWaitForTheirFeatureLevel(t *testing.T) {
	meta := brokertest.NewMetadata(t)
	meta.SetFeatureLevel(t, fsm.FeatureLevelSchemas-1)
	admin, ctx := New(Config{Metadata: meta}).Admin(), WithCall(t.Context(), certificateCaller("root"), securityPrefix+"ChangeAcls")
	acls := []access.ACL{{User: "alice", Type: access.Subjects, Name: "s", Operation: access.Read}}
	_, err := admin.ChangeACLs(ctx, nil, acls)
	require.Error(t, err)
	require.Equal(t, reason.FeatureLevelTooLow, reason.Of(err).Reason)
	require.Empty(t, meta.View().Access().ACLs())
	meta.FinishUpgrade(t)
	_, err = admin.ChangeACLs(ctx, nil, acls)
	require.NoError(t, err)
	require.Len(t, meta.View().Access().ACLs(), 1)
}
