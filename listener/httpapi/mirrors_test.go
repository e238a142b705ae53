package httpapi

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/fsm"
)

// newMirrorFixture returns a fixture whose metadata has the mirror "old". Nothing connects to its source.
func newMirrorFixture(t *testing.T, topics ...string) *fixture {
	t.Helper()
	f := newFixture(t)
	require.Empty(t, call[MirrorList](f, http.MethodGet, "/mirrors", "").Mirrors, "the overview lists the mirrors during an upgrade too")
	f.Meta.FinishUpgrade(t)
	spec := &metav1.MirrorSpec{Source: []string{"source.invalid:9092"}, Topics: []string{".*"}, Groups: []string{"billing"}, Keep: true, IntervalMs: 2000}
	f.changeMirror(&metav1.ChangeMirror{Change: &metav1.ChangeMirror_Create_{Create: &metav1.ChangeMirror_Create{Spec: spec, SourceClusterId: "source"}}})
	for _, name := range topics {
		add := &metav1.ChangeMirror_AddTopic{Name: name, Uuid: mirroredUUID(name), Partitions: 2}
		f.changeMirror(&metav1.ChangeMirror{Change: &metav1.ChangeMirror_AddTopic_{AddTopic: add}})
	}
	return f
}

func mirroredUUID(topic string) []byte { return fmt.Appendf(nil, "%16s", topic) }

func (f *fixture) changeMirror(c *metav1.ChangeMirror, topics ...string) {
	f.t.Helper()
	c.Name, c.Id, c.TimeMs, c.Topics = "old", "1", 1000, convertAll(topics, mirroredUUID)
	f.Meta.MustApply(f.t, fsm.NewCommand(c))
}

func (f *fixture) mirrorStates(query string) []string {
	f.t.Helper()
	return convertAll(call[MirrorStatus](f, http.MethodGet, "/mirrors/old?"+query, "").Topics, func(t MirrorTopic) string { return t.Name + " " + t.State })
}

func TestMirrorStatusRoutes(t *testing.T) {
	f := newMirrorFixture(t, "a", "b", "c")
	f.changeMirror(&metav1.ChangeMirror{Change: &metav1.ChangeMirror_Stop_{Stop: &metav1.ChangeMirror_Stop{Fault: fsm.FaultDiverged, Message: "offset 7"}}}, "c")

	listed := call[MirrorList](f, http.MethodGet, "/mirrors", "").Mirrors
	require.Len(t, listed, 1)
	require.Equal(t, MirrorSpec{Source: []string{"source.invalid:9092"}, Topics: []string{".*"}, Groups: []string{"billing"}, Keep: true, IntervalMs: 2000}, listed[0].Spec)
	require.Equal(t, []int32{3, 1, 0}, []int32{listed[0].Topics, listed[0].StoppedTopics, listed[0].PromotedTopics})
	require.Nil(t, listed[0].Progress.LagRecords, "an unknown lag must not be reported as 0")

	first := call[MirrorStatus](f, http.MethodGet, "/mirrors/old?limit=2&include_partitions=true", "")
	require.Equal(t, 3, first.Total)
	require.Equal(t, []MirrorPartition{{Partition: 0}, {Partition: 1}}, first.Topics[0].Partitions)
	require.Equal(t, []string{"c diverged"}, f.mirrorStates("cursor="+first.NextCursor))
	require.Equal(t, []string{"c diverged", "a mirroring"}, f.mirrorStates("sort=state&limit=2"))
	require.Equal(t, []string{"b mirroring"}, f.mirrorStates("search=B"))
	f.do(http.MethodGet, "/mirrors/old?cursor=!", "").requireError(http.StatusBadRequest, "INVALID_FIELD")
	f.do(http.MethodGet, "/mirrors/other", "").requireError(http.StatusNotFound, "MIRROR_NOT_FOUND")
}

func TestFirstPageOfALargeMirrorHasTheTopicsThatMatter(t *testing.T) {
	topics := make([]*streamhousev1.MirrorTopic, 5000)
	for i := range topics {
		topics[i] = &streamhousev1.MirrorTopic{Name: fmt.Sprintf("%04d", i), State: "mirroring"}
	}
	topics[0].State = "promoted"
	topics[1000].State = "paused"
	topics[2000].State, topics[2000].StrayRecords = "promoted", 1
	topics[3000].Message, topics[3000].Progress = "the fetch failed", &streamhousev1.MirrorProgress{LagRecords: new(int64(5))}
	topics[4000].State, topics[4000].Progress = "gap", &streamhousev1.MirrorProgress{LagRecords: new(int64(9))}
	for sort, want := range map[string][]string{"state": {"4000", "2000", "3000", "1000", "0001"}, "lag": {"4000", "3000", "0000"}} {
		in := getMirrorInput{Sort: sort, Paging: Paging{Limit: len(want)}}
		got, page, err := in.selectTopics(topics)
		require.NoError(t, err)
		require.Equal(t, want, convertAll(got, (*streamhousev1.MirrorTopic).GetName))
		require.Equal(t, 5000, page.Total)
	}
}

func TestMirrorChangesHaveDryRuns(t *testing.T) {
	f := newMirrorFixture(t, "a", "b")
	for _, step := range []struct{ action, before, after string }{
		{"pause", "a mirroring", "a paused"}, {"resume", "a paused", "a mirroring"}, {"promote", "a mirroring", "a promoting"},
	} {
		path := "/mirrors/old/" + step.action
		require.Len(t, call[MirrorEffect](f, http.MethodPost, path, `{"topics":["a"],"dry_run":true}`).Topics, 1)
		require.Equal(t, []string{step.before, "b mirroring"}, f.mirrorStates(""))
		require.Len(t, call[MirrorEffect](f, http.MethodPost, path, `{"topics":["a"]}`).Topics, 1)
		require.Equal(t, []string{step.after, "b mirroring"}, f.mirrorStates(""))
	}
	f.do(http.MethodDelete, "/mirrors/old", "").requireError(http.StatusConflict, "WRONG_MIRROR_STATE")
	for _, query := range []string{"delete_topics=true&dry_run=true", "delete_topics=true"} {
		require.Equal(t, []string{"a", "b"}, call[MirrorDeletion](f, http.MethodDelete, "/mirrors/old?"+query, "").DeletedTopics)
	}
	require.Empty(t, f.Meta.View().Mirrors())
}

func TestMirrorRoutesRejectRiskyRequests(t *testing.T) {
	f := newMirrorFixture(t, "a")
	f.do(http.MethodPost, "/mirrors", `{"name":"new"}`).requireError(http.StatusMethodNotAllowed, "INVALID_FIELD")
	for _, body := range []string{`{"force":true}`, `{"topics":[]}`, `{"timeout_ms":-1}`, ""} {
		f.do(http.MethodPost, "/mirrors/old/promote", body).requireError(http.StatusBadRequest, "INVALID_FIELD")
	}
	f.do(http.MethodPost, "/mirrors/old/reset", `{}`).requireError(http.StatusBadRequest, "INVALID_FIELD")
	require.Equal(t, []string{"a mirroring"}, f.mirrorStates(""))
}

func TestTopicIsReadOnlyUntilItsPromotion(t *testing.T) {
	f := newMirrorFixture(t, "a")
	const path, record = "/topics/a/records", `{"records":[{"value":"v"}]}`
	listed := func() string { return call[TopicList](f, http.MethodGet, "/topics", "").Topics[0].Mirror }
	require.Equal(t, "old", listed())
	f.do(http.MethodPost, path, record).requireError(http.StatusConflict, "TOPIC_MIRRORED")
	f.do(http.MethodPatch, "/topics/a", `{"partitions":3}`).requireError(http.StatusConflict, "TOPIC_MIRRORED")

	call[MirrorEffect](f, http.MethodPost, "/mirrors/old/promote", `{}`)
	f.do(http.MethodPost, path, record).requireError(http.StatusServiceUnavailable, "TOPIC_PROMOTING")

	f.changeMirror(&metav1.ChangeMirror{Change: &metav1.ChangeMirror_Promote_{Promote: &metav1.ChangeMirror_Promote{Force: true}}}, "a")
	require.Empty(t, listed())
	require.Equal(t, http.StatusOK, f.do(http.MethodPost, path, record).status)
}
