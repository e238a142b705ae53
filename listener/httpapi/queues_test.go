package httpapi

import (
	"net/http"
	"net/url"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
)

// newQueueFixture has the queue q of the topic t, with the given values in partition 0, and the dead-letter topic
// letters. No lock expires during a test.
func newQueueFixture(t *testing.T, values ...string) *fixture {
	t.Helper()
	f := newSubjectsFixture(t)
	f.Meta.CreateTopic(t, "letters", 1, map[string]string{"errors.deadletterqueue.group.enable": "true"})
	for i, value := range values {
		f.writeBinary(map[string]any{"value": value, "timestamp_ms": time.Now().UnixMilli() + int64(i)})
	}
	configs := map[string]string{groupconfig.DeadLetterTopic: "letters", groupconfig.LockDurationMs: "3600000", groupconfig.BackoffMs: "0"}
	call[noContent](f, http.MethodPost, "/queues", f.marshal(NewQueue{Name: "q", Topics: []string{"t"}, Configs: configs}))
	return f
}

func (f *fixture) queue() Queue {
	f.t.Helper()
	return call[Queue](f, http.MethodGet, "/queues/q", "")
}

func TestQueueNamesArePercentEncoded(t *testing.T) {
	f := newQueueFixture(t, "a")
	for _, encoded := range []string{"q%2Freceive", "%2E%2E", "..%2Fq", "%2Fa%2F%2F", url.PathEscape("zürich 100% ?#+<b>")} {
		name, err := url.PathUnescape(encoded)
		require.NoError(t, err)
		path := "/queues/" + encoded
		call[noContent](f, http.MethodPost, "/queues", f.marshal(NewQueue{Name: name, Topics: []string{"t"}}))
		require.Equal(t, name, call[Queue](f, http.MethodGet, path, "").Name)
		require.Len(t, call[Deliveries](f, http.MethodPost, path+"/receive", `{"wait_ms":20000}`).Deliveries, 1, name)
		call[noContent](f, http.MethodDelete, path, "")
		f.do(http.MethodGet, path, "").requireError(http.StatusNotFound, "GROUP_NOT_FOUND")
	}
	require.Equal(t, QueueCounts{Ready: 1}, f.queue().Counts)
}

func TestQueuesAreListedAndAltered(t *testing.T) {
	f := newQueueFixture(t, "a")
	call[noContent](f, http.MethodPost, "/queues", `{"name":"other","topics":["t"]}`)
	first := call[QueueList](f, http.MethodGet, "/queues?limit=1", "")
	require.Equal(t, "other", first.Queues[0].Name)
	for _, query := range []string{"cursor=" + first.NextCursor, "search=Q"} {
		list := call[QueueList](f, http.MethodGet, "/queues?"+query, "")
		list.Queues[0].OldestDueAgeMs = 0
		require.Equal(t, QueueList{Queues: []QueueSummary{{
			Name: "q", Topics: []string{"t"}, Counts: QueueCounts{Ready: 1}, DeadLetterTopic: "letters", DeadLetters: new(int64(0)),
		}}}, list)
	}

	unusable := map[string]string{groupconfig.MaxLocks: "200000"}
	f.do(http.MethodPatch, "/queues/q", f.marshal(QueueChange{Set: unusable})).requireError(http.StatusBadRequest, "INVALID_FIELD")
	f.Meta.MustApply(t, fsm.NewCommand(&metav1.AlterGroupConfig{Group: "q", SetConfig: unusable}))
	call[noContent](f, http.MethodPatch, "/queues/q", f.marshal(QueueChange{
		Set: map[string]string{groupconfig.DeliveryLimit: "9"}, Unset: []string{groupconfig.DeadLetterTopic},
		AddTopics: []string{"letters"}, RemoveTopics: []string{"t"},
	}))
	q := f.queue()
	require.Equal(t, []string{"letters"}, q.Topics)
	require.Subset(t, q.Configs, []QueueConfig{
		{groupconfig.DeliveryLimit, "9", true, ""},
		{groupconfig.DeadLetterTopic, "", false, ""},
		{groupconfig.MaxLocks, "100000", true, `The value "200000" cannot take effect (must be from 100 to 100000), so 100000 applies.`},
	})
	require.Equal(t, []string{"reset", "redrive", "alter_configs", "delete"}, q.Actions)
}

func TestQueueOmitsTheFiguresOfUnavailablePartitions(t *testing.T) {
	got := queuePartitionOf(&streamhousev1.QueuePartition{Topic: "t", Partition: 1, StartOffset: 5, Unavailable: true})
	require.Equal(t, QueuePartition{Topic: "t", Partition: 1, StartOffset: 5}, got)
}

func TestQueueActionsFollowPermissions(t *testing.T) {
	f := newQueueFixture(t)
	require.Equal(t, []string{"reset", "redrive", "alter_configs", "delete"}, f.queue().Actions)
	f.enforce("alice", aliceMay(access.Read, access.Groups, "q"), aliceMay(access.Read, access.Topics, "t"))
	q := f.queue()
	require.Equal(t, []string{"reset"}, q.Actions)
	require.Empty(t, q.Configs)
	require.Nil(t, q.DeadLetters)
	f.do(http.MethodPost, "/queues/q/redrive", "").requireError(http.StatusForbidden, "PERMISSION_DENIED")
}

func TestResetQueue(t *testing.T) {
	f := newQueueFixture(t, "a", "b", "c")
	reset := func(r QueueResetRequest) []QueueMove {
		r.Topic, r.Partition = "t", new(int32(0))
		return call[QueueReset](f, http.MethodPost, "/queues/q/reset", f.marshal(r)).Moves
	}
	require.Equal(t, []QueueMove{{"t", 0, 0, 1, 1}}, reset(QueueResetRequest{To: "offset", Offset: new(Offset(1))}))
	last := call[Record](f, http.MethodGet, "/topics/t/partitions/0/records/2", "")
	for want, r := range map[Offset]QueueResetRequest{0: {To: "start"}, 2: {To: "timestamp", TimestampMs: &last.TimestampMs}, 3: {To: "end"}} {
		r.DryRun = true
		require.Equal(t, []QueueMove{{"t", 0, 1, want, max(int64(want)-1, 0)}}, reset(r), r.To)
	}
	require.Equal(t, new("b"), f.receive("", 1)[0].Value)
}

func TestRedriveQueue(t *testing.T) {
	f := newQueueFixture(t, "a")
	f.settle(Settlement{Receipt: f.receive("", 1)[0].Receipt, Action: "reject"})
	require.Len(t, call[RecordPage](f, http.MethodGet, "/topics/letters/records?wait_ms=20000", "").Records, 1)
	require.Equal(t, new(int64(1)), f.queue().DeadLetters)
	require.Empty(t, call[RedrivenLetters](f, http.MethodGet, "/queues/q/redriven", "").Ranges)
	res := call[RedriveResult](f, http.MethodPost, "/queues/q/redrive", "")
	requeued := res.Requeued
	for res.NextCursor != "" {
		res = call[RedriveResult](f, http.MethodPost, "/queues/q/redrive", f.marshal(RedriveRequest{Cursor: res.NextCursor}))
		requeued += res.Requeued
	}
	require.EqualValues(t, 1, requeued)
	covered := call[RedrivenLetters](f, http.MethodGet, "/queues/q/redriven", "")
	require.Equal(t, []LetterRange{{"letters", OffsetRange{From: 0, To: 1}}}, covered.Ranges)
	require.Equal(t, new("a"), f.receive("", 1)[0].Value)
}

func TestInvalidQueueRequests(t *testing.T) {
	f := newQueueFixture(t, "a")
	for _, c := range []struct{ method, path, body, field string }{
		{http.MethodGet, "?cursor=!", "", "cursor"},
		{http.MethodPost, "", `{"name":"x","topics":[]}`, "topics"},
		{http.MethodGet, "/q/unsettled?cursor=!", "", "cursor"},
		{http.MethodGet, "/q/unsettled?state=lost", "", "state"},
		{http.MethodPost, "/q/receive", `{"max_records":1001}`, "max_records"},
		{http.MethodPost, "/q/receive?value_format=xml", "", "value_format"},
		{http.MethodPost, "/q/settle", `{"settlements":[{"receipt":"!","action":"accept"}]}`, "receipt"},
		{http.MethodPost, "/q/settle", `{"settlements":[{"receipt":"!","action":"ack"}]}`, "action"},
		{http.MethodPost, "/q/reset", `{"to":"offset"}`, "offset"},
		{http.MethodPost, "/q/reset", `{"to":"end","topic":""}`, "topic"},
		{http.MethodPost, "/q/redrive", `{"cursor":"!"}`, "cursor"},
	} {
		e := f.do(c.method, "/queues"+c.path, c.body).requireError(http.StatusBadRequest, "INVALID_FIELD")
		require.Contains(t, e.Message, c.field, c)
	}
	f.do(http.MethodPost, "/queues", `{"name":"q","topics":["t"]}`).requireError(http.StatusConflict, "QUEUE_EXISTS")
	f.do(http.MethodPost, "/queues/q/reset", `{"to":"offset","offset":2}`).requireError(http.StatusBadRequest, "OFFSET_OUT_OF_RANGE")
	f.do(http.MethodPost, "/queues/missing/receive", "").requireError(http.StatusNotFound, "GROUP_NOT_FOUND")
	require.Equal(t, QueueCounts{Ready: 1}, f.queue().Counts)
}

func TestQueueReportsDropsAndDeletedTopics(t *testing.T) {
	f := newQueueFixture(t, "a", "b")
	require.EqualValues(t, 2, call[QueueReset](f, http.MethodPost, "/queues/q/reset", `{"to":"end"}`).Moves[0].Skipped)
	q := f.queue()
	require.EqualValues(t, 2, q.Dropped.Skipped)
	require.Equal(t, q.Dropped, q.Partitions[0].Dropped)
	f.Meta.DeleteTopic(t, "t")
	require.Equal(t, []string{"t"}, f.queue().DeletedTopics)
	call[noContent](f, http.MethodPatch, "/queues/q", `{"remove_topics":["t"]}`)
	require.Empty(t, f.queue().DeletedTopics)
}

func TestRedriveSkipsUndeliverableLettersOnRequest(t *testing.T) {
	f := newQueueFixture(t, "a")
	f.settle(Settlement{Receipt: f.receive("", 1)[0].Receipt, Action: "reject"})
	require.Len(t, call[RecordPage](f, http.MethodGet, "/topics/letters/records?wait_ms=20000", "").Records, 1)
	topic, _ := f.Meta.View().Topic("t")
	f.Meta.MustApply(t, fsm.NewCommand(&metav1.ChangeShareGroup{Group: "q", Id: 2, Unsubscribe: [][]byte{topic.UUID[:]}}))
	f.do(http.MethodPost, "/queues/q/redrive", "").requireError(http.StatusBadRequest, "INVALID_FIELD")
	require.Equal(t, new(int64(1)), call[QueueList](f, http.MethodGet, "/queues", "").Queues[0].DeadLetters)
	require.EqualValues(t, 1, call[RedriveResult](f, http.MethodPost, "/queues/q/redrive", `{"skip_undeliverable":true}`).Skipped)
}

func TestQueueSaysThatItsFiguresOmitHiddenTopics(t *testing.T) {
	f := newQueueFixture(t, "a")
	require.False(t, f.queue().HiddenTopics)
	f.enforce("alice", aliceMay(access.Describe, access.Groups, "q"))
	require.True(t, f.queue().HiddenTopics)
	require.True(t, call[QueueList](f, http.MethodGet, "/queues", "").Queues[0].HiddenTopics)
}
