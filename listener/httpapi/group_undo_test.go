package httpapi

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm/access"
)

func TestResetIsUndone(t *testing.T) {
	f := newGroupFixture(t)
	commit := func(query string, offset int) {
		f.do(http.MethodPut, "/groups/g/offsets/t"+query, fmt.Sprintf(`{"offsets":[{"partition":0,"offset":"%d"}]}`, offset))
	}
	commit("", 1)
	commit("", 2)
	f.do(http.MethodGet, "/groups/g/undo-plan", "").requireError(http.StatusNotFound, "NOTHING_TO_UNDO")
	require.Nil(t, call[Group](f, http.MethodGet, "/groups/g", "").Undoable)

	commit("?reset=true", 3)
	require.Equal(t, "reset", call[Group](f, http.MethodGet, "/groups/g", "").Undoable.Action)
	plan := call[UndoPreview](f, http.MethodGet, "/groups/g/undo-plan?change_id=1", "")
	require.Equal(t, []UndoMove{{Topic: "t", From: new(Offset(3)), To: new(Offset(2)), Saved: new(Offset(2))}}, plan.Moves)
	body := fmt.Sprintf(`{"change_id":1,"revision":%d}`, plan.Revision)
	require.True(t, plan.Allowed)
	require.Equal(t, plan.UndoPlan, call[UndoPlan](f, http.MethodPost, "/groups/g/undo", body))
	require.Contains(t, f.do(http.MethodPost, "/groups/g/undo", body).body, "STALE_COMMIT")
	require.Equal(t, []GroupOffset{{Offset: 2}}, call[GroupOffsets](f, http.MethodGet, "/groups/g/offsets/t", "").Offsets)
}

func TestUndoNeedsPermissionsOnItsTopics(t *testing.T) {
	f := newGroupFixture(t)
	f.Meta.CreateTopic(t, "secret", 1, nil)
	for _, topic := range []string{"t", "secret"} {
		call[noContent](f, http.MethodPut, "/groups/g/offsets/"+topic+"?reset=true", `{"offsets":[{"partition":0,"offset":"0"}]}`)
	}
	f.enforce("alice",
		access.ACL{User: "alice", Host: "*", Type: access.Groups, Name: "g", Operation: access.Read},
		access.ACL{User: "alice", Host: "*", Type: access.Topics, Name: "t", Operation: access.Read})
	plan := call[UndoPreview](f, http.MethodGet, "/groups/g/undo-plan", "")
	require.Equal(t, []UndoMove{{Topic: "t", From: new(Offset(0))}}, plan.Moves)
	require.False(t, plan.Allowed)
	r := f.do(http.MethodPost, "/groups/g/undo", "{}")
	r.requireError(http.StatusForbidden, "PERMISSION_DENIED")
	require.NotContains(t, r.body, "secret")
	f.Meta.TrashTopic(t, "secret")
	f.do(http.MethodPost, "/groups/g/undo", "{}").requireError(http.StatusForbidden, "PERMISSION_DENIED")
	require.Len(t, call[GroupOffsets](f, http.MethodGet, "/groups/g/offsets/t", "").Offsets, 1)
}
