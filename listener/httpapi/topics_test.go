package httpapi

import (
	"fmt"
	"net/http"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
)

// listTopicNames follows the cursors of a topic list with two topics per page.
func listTopicNames(f *fixture, query string) (names []string) {
	f.t.Helper()
	for cursor := ""; ; {
		page := call[TopicList](f, http.MethodGet, "/topics?limit=2&"+query+"&cursor="+cursor, "")
		for _, topic := range page.Topics {
			names = append(names, topic.Name)
		}
		if cursor = page.NextCursor; cursor == "" {
			require.Len(f.t, names, page.Total)
			return names
		}
	}
}

func TestTopicLifecycle(t *testing.T) {
	f := newFixture(t)
	created := f.do(http.MethodPost, "/topics", `{"name":"orders","configs":{"max.message.bytes":"1KiB"}}`)
	require.Equal(t, http.StatusCreated, created.status, created.body)
	topic := call[Topic](f, http.MethodGet, "/topics/orders", "")
	require.Equal(t, []int{1, 1024}, []int{topic.Partitions, topic.MaxRecordBytes})
	require.Equal(t, "delete", topic.CleanupPolicy)
	require.Equal(t, new(int64(0)), topic.Records)
	f.do(http.MethodPost, "/topics", `{"name":"orders"}`).requireError(http.StatusConflict, "TOPIC_EXISTS")
	for _, body := range []string{`{}`, `{"name":"a/b"}`, `{"name":"a","partitions":0}`, `{"name":"a","configs":{"unknown":1}}`, `{"name":"a","config":{}}`} {
		f.do(http.MethodPost, "/topics", body).requireError(http.StatusBadRequest, "INVALID_FIELD")
	}

	require.Equal(t, 3, call[Topic](f, http.MethodPatch, "/topics/orders", `{"partitions":3}`).Partitions)
	require.Equal(t, http.StatusBadRequest, f.do(http.MethodPatch, "/topics/orders", `{"partitions":2}`).status)

	require.Equal(t, http.StatusNoContent, f.do(http.MethodDelete, "/topics/orders", "").status)
	for _, path := range []string{"", "/partitions", "/configs"} {
		f.do(http.MethodGet, "/topics/orders"+path, "").requireError(http.StatusNotFound, "TOPIC_NOT_FOUND")
	}
}

func TestLowerRetentionNeedsConfirm(t *testing.T) {
	f := newFixture(t)
	f.Meta.FinishUpgrade(t)
	f.Store(t, f.Meta.CreateTopic(t, "t", 1, nil).PartitionIDs[0], "record")
	f.do(http.MethodPatch, "/topics/t/configs", `{"set":{"retention.ms":90}}`).requireError(http.StatusConflict, "CONFIRMATION_REQUIRED")
	call[TopicConfigs](f, http.MethodPatch, "/topics/t/configs", `{"set":{"retention.ms":90},"confirm":true}`)
	topic, _ := f.Meta.View().Topic("t")
	require.Equal(t, "90", topic.Config[fsm.ConfigRetentionMs])
}

func TestTopicConfigs(t *testing.T) {
	f := newFixture(t)
	f.Meta.FinishUpgrade(t)
	f.Meta.CreateTopic(t, "t", 1, map[string]string{"segment.bytes": "5", "segment.ms": "0"})
	changed := call[TopicConfigs](f, http.MethodPatch, "/topics/t/configs",
		`{"set":{"retention.ms":"1d","retention.bytes":9007199254740993,"min.cleanable.dirty.ratio":0.25,"segment.ms":0},"unset":["segment.bytes"]}`)
	require.Equal(t, changed, call[TopicConfigs](f, http.MethodGet, "/topics/t/configs", ""))
	require.Len(t, changed.Configs, len(fsm.ConfigKeys()))
	for _, want := range []TopicConfig{
		{Name: "retention.ms", Value: "86400000", Default: "604800000", Explicit: true, HasEffect: true},
		{Name: "retention.bytes", Value: "9007199254740993", Default: "-1", Explicit: true, HasEffect: true},
		{Name: "min.cleanable.dirty.ratio", Value: "0.25", Default: "0.5", Explicit: true, HasEffect: true},
		{Name: "max.message.bytes", Value: "8388608", Default: "8388608", HasEffect: true},
		{Name: "segment.bytes", Value: "1073741824", Default: "1073741824"},
		{
			Name: "segment.ms", Value: "0", Default: "604800000", Explicit: true, HasEffect: true,
			Note:         `The value "0" cannot take effect (must be an integer from 1 to 9223372036854775807), so 604800000 applies.`,
			AppliedValue: "604800000",
		},
	} {
		want.Description = fsm.ConfigDescription(want.Name)
		require.Contains(t, changed.Configs, want)
	}
	for _, value := range []string{`null`, `true`, `[1]`, `{}`, `"soon"`, `1e400`} {
		f.do(http.MethodPatch, "/topics/t/configs", `{"set":{"retention.ms":`+value+`}}`).requireError(http.StatusBadRequest, "INVALID_FIELD")
	}
}

func TestTopicListOrders(t *testing.T) {
	f := newFixture(t, func(c *backendConfig) { c.admin.BucketPrice = 2e6 })
	ids := make(map[string]uint64)
	for i, name := range []string{"b-pending", "C-uploaded", "a-empty", "d-wide"} {
		ids[name] = f.Meta.CreateTopic(t, name, []uint32{1, 2, 1, 3000}[i], nil).PartitionIDs[0]
	}
	f.Store(t, ids["b-pending"], "one", "two", "three")
	f.Store(t, ids["C-uploaded"], "one")
	f.Upload(t, ids["C-uploaded"], 1)

	require.Equal(t, []string{"C-uploaded", "a-empty", "b-pending", "d-wide", "pad"}, listTopicNames(f, "sort=name"))
	require.Equal(t, []string{"C-uploaded", "b-pending", "a-empty", "d-wide", "pad"}, listTopicNames(f, "sort=size"))
	require.Equal(t, []string{"d-wide", "C-uploaded", "a-empty", "b-pending", "pad"}, listTopicNames(f, "sort=partitions"))
	require.Len(t, listTopicNames(f, "sort=rate"), 5)
	require.Equal(t, []string{"C-uploaded"}, listTopicNames(f, "search=c-UP"))

	listed := call[TopicList](f, http.MethodGet, "/topics?search=b-", "").Topics[0]
	require.Equal(t, call[Topic](f, http.MethodGet, "/topics/b-pending", "").TopicSummary, listed)
	require.Positive(t, *listed.SizeBytes)
	first := call[TopicList](f, http.MethodGet, "/topics?limit=1", "")
	require.Equal(t, []int64{500, 500}, []int64{first.Topics[0].BucketBytes, *first.Topics[0].SizeBytes})
	require.InDelta(t, 1, first.Topics[0].MonthlyCost, 1e-9)
	for _, cursor := range []string{first.NextCursor, "x", "!"} {
		f.do(http.MethodGet, "/topics?sort=size&cursor="+cursor, "").requireError(http.StatusBadRequest, "INVALID_FIELD")
	}
}

func TestPartitionsArePaged(t *testing.T) {
	f := newFixture(t)
	f.Store(t, f.Meta.CreateTopic(t, "t", 250, nil).PartitionIDs[201], "a", "b")
	page := call[PartitionList](f, http.MethodGet, "/topics/t/partitions?limit=200", "")
	require.Equal(t, []int{200, 250}, []int{len(page.Partitions), page.Total})
	require.Equal(t, 1, f.Peers["n2"].Count("GetUsage"), "one request for each shard")
	page = call[PartitionList](f, http.MethodGet, "/topics/t/partitions?cursor="+page.NextCursor, "")
	require.Len(t, page.Partitions, 50)
	require.Empty(t, page.NextCursor)
	p := page.Partitions[1]
	require.Equal(t, Partition{
		Partition: 201, Shard: p.Shard, Leader: fmt.Sprint("n", p.Shard+1), Replicas: []string{"n1", "n2", "n3"}, HighWatermark: new(Offset(2)),
		LastStableOffset: new(Offset(2)), LogEndOffset: new(Offset(2)),
		SizeBytes: call[Topic](f, http.MethodGet, "/topics/t", "").SizeBytes,
	}, p)
}

// Node n2 leads shard 1, which has partition 1 of topic t.
func TestTopicWithoutTheReportOfAShard(t *testing.T) {
	for _, fault := range []string{"down", "frozen", "older release"} {
		t.Run(fault, func(t *testing.T) {
			t.Parallel()
			old := fault == "older release"
			f := newFixture(t, func(c *backendConfig) { c.Alive = func(node string) bool { return old || node != "n2" } })
			f.Meta.CreateTopic(t, "t", 2, nil)
			f.Meta.CreateTopic(t, "unaffected", 1, nil)
			n2 := f.Peers["n2"]
			n2.Down, n2.Stalled, n2.OldRelease = fault == "down", fault == "frozen", old

			topic := call[Topic](f, http.MethodGet, "/topics/t", "")
			require.Equal(t, []*int64{nil, nil, nil}, []*int64{topic.SizeBytes, topic.Records, topic.Storage.DiskBytes})
			require.Equal(t, []uint32{1}, topic.UnavailableShards)
			require.Contains(t, topic.MissingNodes, "n2")

			list := call[TopicList](f, http.MethodGet, "/topics?search=t", "")
			require.Nil(t, list.Topics[0].SizeBytes)
			require.NotNil(t, list.Topics[1].SizeBytes)

			partitions := call[PartitionList](f, http.MethodGet, "/topics/t/partitions", "").Partitions
			require.Equal(t, "n1", partitions[0].Leader)
			require.NotNil(t, partitions[0].HighWatermark)
			require.Equal(t, map[bool][]string{false: {"n2"}}[old], partitions[0].DownReplicas)
			require.Nil(t, partitions[1].SizeBytes)
			require.Equal(t, old, partitions[1].Leader == "n2")
			require.Equal(t, old, partitions[1].HighWatermark != nil)
		})
	}
}

func TestTopicsFollowPermissions(t *testing.T) {
	f := newFixture(t)
	for _, name := range []string{"a1", "a2", "a3", "b1"} {
		f.Meta.CreateTopic(t, name, 1, nil)
	}
	require.Len(t, listTopicNames(f, "sort=size"), 5)
	acl := func(user, name string, op access.Operation, deny bool) access.ACL {
		return access.ACL{User: user, Type: access.Topics, Name: name, Prefix: true, Operation: op, Deny: deny}
	}
	f.enforce("alice", acl("alice", "a", access.Read, false), acl("alice", "a2", access.All, true))
	require.Equal(t, []string{"a1", "a3"}, listTopicNames(f, "sort=size"))
	require.Equal(t, []string{"read"}, call[Topic](f, http.MethodGet, "/topics/a1", "").Actions)
	for _, path := range []string{"b1", "missing", "b1/partitions", "a1/configs"} {
		f.do(http.MethodGet, "/topics/"+path, "").requireError(http.StatusForbidden, "PERMISSION_DENIED")
	}

	f.enforce("bob", acl("bob", "b", access.AlterConfigs, false), acl("bob", "b", access.DescribeConfigs, true))
	require.Empty(t, listTopicNames(f, "sort=name"))
	require.Empty(t, call[TopicConfigs](f, http.MethodPatch, "/topics/b1/configs", `{"set":{"retention.ms":1}}`).Configs)
	changed := call[Topic](f, http.MethodPatch, "/topics/b1", `{}`)
	require.Nil(t, changed.Records, "bob may not describe the topic")
	require.Equal(t, []string{"alter_configs"}, changed.Actions)
}

func TestChangeSucceedsIfTheTopicIsDeletedWhileNodesAreQueried(t *testing.T) {
	for _, c := range []struct{ topic, method, path, body string }{
		{"new", http.MethodPost, "/topics", `{"name":"new"}`},
		{"pad", http.MethodPatch, "/topics/pad", `{"partitions":2}`},
		{"pad", http.MethodPatch, "/topics/pad/configs", `{"set":{"retention.ms":"60000"}}`},
	} {
		t.Run(c.method+c.path, func(t *testing.T) {
			var f *fixture
			deleteTopic := sync.OnceFunc(func() { f.Meta.DeleteTopic(t, c.topic) })
			f = newFixture(t, func(cfg *backendConfig) {
				cfg.Alive = func(string) bool { deleteTopic(); return true }
			})
			r := f.do(c.method, c.path, c.body)
			require.Less(t, r.status, http.StatusMultipleChoices, r.body)
		})
	}
}
