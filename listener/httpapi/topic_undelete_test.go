package httpapi

import (
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func newUndeleteFixture(t *testing.T) *fixture {
	t.Helper()
	f := newFixture(t, func(c *backendConfig) { c.admin.UndeleteWindow = time.Hour })
	f.Meta.FinishUpgrade(t)
	return f
}

// createAndDelete returns the UUID of a deleted topic.
func (f *fixture) createAndDelete(name string) string {
	f.t.Helper()
	id := call[Topic](f, http.MethodPost, "/topics", `{"name":"`+name+`","partitions":2}`).UUID
	call[noContent](f, http.MethodDelete, "/topics/"+name, "")
	return id
}

func TestUndeleteTopic(t *testing.T) {
	f := newUndeleteFixture(t)
	older, newer := f.createAndDelete("t"), f.createAndDelete("t")
	f.createAndDelete("other")
	first := call[DeletedTopicList](f, http.MethodGet, "/deleted-topics?name=t&limit=1", "")
	require.Equal(t, 2, first.Total)
	require.Equal(t, newer, first.Topics[0].UUID)
	require.Equal(t, first.UndeleteWindowMs, first.Topics[0].ExpiresMs-first.Topics[0].DeletedMs)
	require.Equal(t, older, call[DeletedTopicList](f, http.MethodGet, "/deleted-topics?name=t&cursor="+first.NextCursor, "").Topics[0].UUID)

	const path = "/topics/t/undelete"
	successor := call[Topic](f, http.MethodPost, "/topics", `{"name":"t"}`)
	require.Equal(t, time.Hour.Milliseconds(), successor.UndeleteWindowMs)
	f.do(http.MethodPost, path, `{}`).requireError(http.StatusBadRequest, "INVALID_FIELD")
	f.do(http.MethodPost, path, `{"id":"`+older+`"}`).requireError(http.StatusConflict, "TOPIC_EXISTS")
	f.do(http.MethodPost, "/topics/none/undelete", `{}`).requireError(http.StatusNotFound, "TOPIC_NOT_FOUND")
	plan := call[RestoredTopic](f, http.MethodPost, path, `{"id":"`+older+`","replace":true,"dry_run":true}`)
	require.Equal(t, successor.UUID, plan.Replaced.UUID)
	require.Equal(t, successor.UUID, call[Topic](f, http.MethodGet, "/topics/t", "").UUID)

	call[RestoredTopic](f, http.MethodPost, path, `{"id":"`+older+`","replace":true}`)
	require.Equal(t, older, call[Topic](f, http.MethodGet, "/topics/t", "").UUID)
	call[RestoredTopic](f, http.MethodPost, path, `{"id":"`+newer+`","new_name":"u","configs":{"deletion.protection.enable":"true"}}`)
	require.True(t, call[Topic](f, http.MethodGet, "/topics/u", "").Protected)
	f.do(http.MethodDelete, "/topics/u", "").requireError(http.StatusConflict, "TOPIC_PROTECTED")
}

func TestDeleteTopicPermanently(t *testing.T) {
	const path = "/topics/t/delete-permanently"
	f := newUndeleteFixture(t)
	deleted := f.createAndDelete("t")
	live := call[Topic](f, http.MethodPost, "/topics", `{"name":"t"}`).UUID
	f.do(http.MethodPost, path, `{"id":"`+live+`","deleted_only":true}`).requireError(http.StatusNotFound, "TOPIC_NOT_FOUND")
	f.do(http.MethodPost, path, `{"deleted_only":true}`).requireError(http.StatusBadRequest, "INVALID_FIELD")
	call[noContent](f, http.MethodPost, path, `{"id":"`+deleted+`","deleted_only":true}`)
	require.Equal(t, live, call[Topic](f, http.MethodGet, "/topics/t", "").UUID)
	call[noContent](f, http.MethodPost, path, `{}`)
	f.do(http.MethodGet, "/topics/t", "").requireError(http.StatusNotFound, "TOPIC_NOT_FOUND")
	require.Empty(t, call[DeletedTopicList](f, http.MethodGet, "/deleted-topics", "").Topics)
}
