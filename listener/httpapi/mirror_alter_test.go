package httpapi

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAlterMirrorChangesOnlyTheGivenFields(t *testing.T) {
	f := newMirrorFixture(t, "a", "b")
	altered := call[AlteredMirror](f, http.MethodPatch, "/mirrors/old",
		`{"groups":[],"exclude_groups":[".*"],"allow_takeover":["g"],"exclude_topics":["b"],"max_bytes_per_second":9,"delete_topics":true}`)
	require.Equal(t, []string{"g"}, altered.Spec.AllowTakeover)
	require.Equal(t, []string{"b"}, altered.DeletedTopics)
	m, _ := f.Meta.View().Mirror("old")
	require.Empty(t, m.Spec.GetGroups())
	require.True(t, m.Spec.GetKeep())
	require.EqualValues(t, 9, m.Spec.GetMaxBytesPerSecond())
	f.do(http.MethodPatch, "/mirrors/old", `{"keep":false}`).requireError(http.StatusConflict, "WRONG_MIRROR_STATE")
	f.do(http.MethodPatch, "/mirrors/old", `{"keep":true,"source":["other.invalid:9092"]}`).requireError(http.StatusBadRequest, "INVALID_FIELD")
}

func TestRegistryListsAliasesOnRequest(t *testing.T) {
	f := newRegistryFixture(t)
	f.register("orders", `"int"`)
	f.succeed(`PUT /config/renamed {"alias":"orders"}`)
	require.Contains(t, f.succeed("GET /schemas?aliases=true&subjectPrefix=:*:"), `"aliases":["renamed"]`)
	require.NotContains(t, f.succeed("GET /schemas"), "aliases")
}
