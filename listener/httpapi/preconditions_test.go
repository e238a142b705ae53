package httpapi

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
)

// requireRejected sends requests of the form "METHOD PATH BODY" with a guard, and checks that the guard stops them.
func (f *fixture) requireRejected(guard string, requests ...string) {
	f.t.Helper()
	for _, request := range requests {
		method, rest, _ := strings.Cut(request, " ")
		path, body, _ := strings.Cut(rest, " ")
		separator := "?"
		if strings.Contains(path, "?") {
			separator = "&"
		}
		r := f.do(method, path+separator+guard, body)
		require.Equal(f.t, http.StatusConflict, r.status, "%s: %s", request, r.body)
		r.requireError(http.StatusConflict, "PRECONDITION_FAILED")
	}
}

func TestEveryChangeOfANamedObjectHasAGuard(t *testing.T) {
	unguarded := []string{
		"ContinueRecords", "ContinueSearch", "PlanReset", "VerifyMirror", // They change nothing.
		"CancelMove", "DeleteToken", "DeleteTopicPermanently", "SettleRecords", "TransferLeader", // They take an id.
		"ReceiveRecords", // A worker serves whichever queue has the name.
	}
	routes := newFixture(t).server.routes
	for _, r := range routes {
		if !r.registry && r.Method != http.MethodGet && strings.Contains(r.Path, "{") {
			require.NotEqual(t, slices.Contains(unguarded, r.ID), len(guards[r.ID]) > 0, r.ID)
		}
	}
	for id := range guards {
		require.True(t, slices.ContainsFunc(routes, func(r route) bool { return r.ID == id && !r.registry }), id)
	}
}

func TestChangesSpareAnotherTopicOfTheName(t *testing.T) {
	f := newUndeleteFixture(t)
	oldest, old := f.createAndDelete("t"), f.createAndDelete("t")
	current := call[Topic](f, http.MethodPost, "/topics", `{"name":"t"}`)
	f.requireRejected("if_id="+old,
		`DELETE /topics/t`,
		`PATCH /topics/t {"partitions":3}`,
		`PATCH /topics/t/configs {"set":{"retention.ms":"30d"}}`,
		`POST /topics/t/records {"records":[{"value":"v"}]}`,
		`POST /topics/t/records?partition=0&expected_offset=0 {"records":[{"value":"v"}]}`,
		`POST /topics/t/undelete {"id":"`+oldest+`","replace":true}`,
		`POST /topics/u/undelete {"id":"`+f.createAndDelete("u")+`","new_name":"t","replace":true}`,
		`PUT /groups/g/offsets/t?reset=true {"offsets":[{"partition":0,"offset":"0"}]}`,
		`POST /topics/t/trim {"partitions":[{"partition":0,"log_start_offset":"0"}]}`,
		`PATCH /cluster/pins {"topic":"t","pinned":true}`,
		`POST /cluster/moves {"topic":"t","shard":1}`,
	)
	after := call[Topic](f, http.MethodGet, "/topics/t", "")
	require.Equal(t, current.UUID, after.UUID)
	require.Equal(t, 1, after.Partitions)

	f.do(http.MethodDelete, "/topics/t?if_id=", "").requireError(http.StatusBadRequest, "INVALID_FIELD")
	call[Topic](f, http.MethodPatch, "/topics/t?if_id="+strings.ToUpper(current.UUID), `{"partitions":3}`)
	call[RestoredTopic](f, http.MethodPost, "/topics/t/undelete?if_id="+current.UUID, `{"id":"`+old+`","replace":true}`)
	require.Greater(t, call[Topic](f, http.MethodGet, "/topics/t", "").Incarnation, current.Incarnation)
	call[noContent](f, http.MethodDelete, "/topics/t?if_id="+old, "")
}

func TestChangesSpareAGroupWithOtherOffsets(t *testing.T) {
	for _, level := range []uint32{fsm.FeatureLevelSafeDefaults - 1, fsm.FeatureLevel} {
		t.Run(fmt.Sprint("level ", level), func(t *testing.T) {
			f := newFixture(t, func(c *backendConfig) { c.admin.UndeleteWindow = time.Hour })
			f.Meta.SetFeatureLevel(t, level)
			f.Store(t, f.Meta.CreateTopic(t, "t", 1, nil).PartitionIDs[0], "a", "b", "c")
			const offsets = `{"offsets":[{"partition":0,"offset":"%d"}]}`
			call[noContent](f, http.MethodPut, "/groups/g/offsets/t?reset=true", fmt.Sprintf(offsets, 1))
			seen := call[Group](f, http.MethodGet, "/groups/g", "").Revision
			require.Equal(t, seen, call[ResetPlan](f, http.MethodPost, "/groups/g/reset-plan", `{"topic":"t","to":"start"}`).GroupRevision)
			require.Equal(t, seen, call[UndoPreview](f, http.MethodGet, "/groups/g/undo-plan", "").GroupRevision)
			call[noContent](f, http.MethodPut, "/groups/g/offsets/t?if_revision="+seen, fmt.Sprintf(offsets, 2))

			f.requireRejected("if_revision="+seen,
				`DELETE /groups/g`, `PUT /groups/g/offsets/t?reset=true `+fmt.Sprintf(offsets, 0), `POST /groups/g/undo {}`)
			require.Equal(t, []GroupOffset{{Offset: 2}}, call[GroupOffsets](f, http.MethodGet, "/groups/g/offsets/t", "").Offsets)
			call[noContent](f, http.MethodDelete, "/groups/g?if_revision="+call[Group](f, http.MethodGet, "/groups/g", "").Revision, "")
			f.requireRejected("if_revision="+seen, `PUT /groups/g/offsets/t?reset=true `+fmt.Sprintf(offsets, 0))
		})
	}
}

func TestResetPlanSaysWhetherItIsAllowed(t *testing.T) {
	f := newGroupFixture(t)
	allowed := func() bool {
		return call[ResetPlan](f, http.MethodPost, "/groups/g/reset-plan", `{"topic":"t","to":"start"}`).Allowed
	}
	require.True(t, allowed())
	f.enforce("ada",
		access.ACL{User: "ada", Host: "*", Type: access.Groups, Name: "g", Operation: access.Read},
		access.ACL{User: "ada", Host: "*", Type: access.Topics, Name: "t", Operation: access.Describe})
	require.False(t, allowed())
}

func TestChangesSpareAnotherQueueOfTheName(t *testing.T) {
	f := newUndeleteFixture(t)
	call[Topic](f, http.MethodPost, "/topics", `{"name":"jobs"}`)
	create := func() string {
		call[noContent](f, http.MethodPost, "/queues", `{"name":"q","topics":["jobs"]}`)
		return "if_revision=" + call[Queue](f, http.MethodGet, "/queues/q", "").Revision
	}
	old := create()
	call[noContent](f, http.MethodDelete, "/queues/q?"+old, "")
	current := create()
	f.requireRejected(old,
		`DELETE /queues/q`, `PATCH /queues/q {"set":{"share.delivery.count.limit":"3"}}`, `POST /queues/q/reset {"to":"end"}`,
		`POST /queues/q/redrive {}`)
	call[QueueReset](f, http.MethodPost, "/queues/q/reset?"+current, `{"to":"end"}`)
}

func TestChangesSpareASubjectWithOtherVersions(t *testing.T) {
	f := newSubjectsFixture(t)
	guard := func() string {
		return "if_revision=" + call[SubjectDetails](f, http.MethodGet, ofSubject("/subjects/describe", "s"), "").Revision
	}
	f.addVersion("s", NewSchema{Schema: paymentV1})
	old := guard()
	f.addVersion("s", NewSchema{Schema: paymentV2})
	third := f.marshal(NewSchema{Schema: strings.Replace(paymentV2, "note", "memo", 1)})
	f.requireRejected(old,
		`DELETE /subjects?subject=s`, `DELETE /subjects?subject=s&version=1`, `PATCH /subjects?subject=s {"compatibility":"NONE"}`,
		`POST /subjects/versions?subject=s `+third)
	call[noContent](f, http.MethodDelete, "/subjects?subject=s&"+guard(), "")
}

func TestChangesSpareAnotherUserOfTheName(t *testing.T) {
	f := newUndeleteFixture(t)
	create := func() string {
		call[noContent](f, http.MethodPost, "/users", `{"name":"ada"}`)
		return "if_id=" + call[UserList](f, http.MethodGet, "/users", "").Users[0].ID
	}
	old := create()
	call[noContent](f, http.MethodDelete, "/users/ada?"+old, "")
	current := create()
	f.requireRejected(old, `DELETE /users/ada`, `PATCH /users/ada {"admin":true}`, `PUT /users/ada/password {}`, `POST /users/ada/tokens {}`)
	call[Password](f, http.MethodPut, "/users/ada/password?"+current, `{}`)
}

func TestChangesSpareAnotherMirrorOfTheName(t *testing.T) {
	f := newMirrorFixture(t, "a")
	f.requireRejected("if_id=0",
		`POST /mirrors/old/pause {}`, `POST /mirrors/old/resume {}`, `POST /mirrors/old/reset {"topics":["a"]}`,
		`POST /mirrors/old/promote {"dry_run":true}`, `PATCH /mirrors/old {"keep":false}`, `DELETE /mirrors/old?delete_topics=true`)
	call[MirrorEffect](f, http.MethodPost, "/mirrors/old/pause?if_id="+call[MirrorList](f, http.MethodGet, "/mirrors", "").Mirrors[0].ID, `{}`)
}

func TestChangesSpareAnotherNodeOfTheName(t *testing.T) {
	f := newFixture(t, func(c *backendConfig) { c.admin.CanLeave = func(string) error { return nil } })
	f.Meta.FinishUpgrade(t)
	nodes := call[Cluster](f, http.MethodGet, "/cluster", "").Nodes
	for _, verb := range []string{"drain", "undrain", "cordon", "uncordon", "decommission"} {
		f.requireRejected("if_id="+nodes[0].MembershipID, "POST /cluster/nodes/"+nodes[1].ID+"/"+verb)
	}
	call[noContent](f, http.MethodPost, "/cluster/nodes/"+nodes[1].ID+"/cordon?if_id="+nodes[1].MembershipID, "")
}
