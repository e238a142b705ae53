package httpapi

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/admin"
	"github.com/streamhouse/streamhouse/broker/lag"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/shard/group"
)

// newGroupFixture returns a fixture in which n2 monitors lag. The topic "t" has 3 records in partition 0, which n1 leads,
// and 2 records in partition 1, which n2 leads. Their timestamps are at the start of 1970.
func newGroupFixture(t *testing.T) *fixture {
	t.Helper()
	f := newFixture(t)
	f.Meta.FinishUpgrade(t)
	ids := f.Meta.CreateTopic(t, "t", 2, nil).PartitionIDs
	f.Store(t, ids[0], "a", "b", "c")
	f.Store(t, ids[1], "d", "e")
	cfg := f.Peers["n2"].ServerConfig()
	cfg.Lag = lag.New(lag.Config{
		View: f.Meta.View, Probe: f.Router.Probe,
		Coordinator: func(uint32) (lag.Coordinator, error) { return f.Shards[1].GroupCoordinator(), nil },
	})
	server, err := routing.NewServer(cfg)
	require.NoError(t, err)
	server.Register(f.Peers["n2"])
	return f
}

// groupOn returns the name of a group that a shard coordinates, and its path. The name needs escaping.
func (f *fixture) groupOn(shard uint32) (name, path string) {
	for i := 0; ; i++ {
		if name := fmt.Sprintf("team a/50%% ü?#%d", i); f.Coordinator(f.t, name) == shard {
			return name, "/groups/" + url.PathEscape(name)
		}
	}
}

func (f *fixture) joinGroup(name string, topics ...string) {
	f.t.Helper()
	_, err := f.Shards[f.Coordinator(f.t, name)].GroupCoordinator().RunGroup(f.t.Context(), group.Command{Group: name, Heartbeat: &group.Heartbeat{
		Sequence: 1, Spec: group.Spec{MemberID: "m1", ClientID: "app", Topics: topics, SessionTimeoutMs: 300_000, RebalanceTimeoutMs: 300_000},
	}})
	require.NoError(f.t, err)
}

func TestGroupIsDescribed(t *testing.T) {
	for shard, coordinator := range []string{"n1", "n2"} {
		f := newGroupFixture(t)
		name, path := f.groupOn(uint32(shard))
		f.do(http.MethodGet, path, "").requireError(http.StatusNotFound, "GROUP_NOT_FOUND")
		call[noContent](f, http.MethodPut, path+"/offsets/t", `{"offsets":[{"partition":0,"offset":"1"},{"partition":1,"offset":2}]}`)
		f.joinGroup(name, "t")

		g := call[Group](f, http.MethodGet, path, "")
		require.Equal(t, GroupMembership{name, "stable", "grpc"}, g.GroupMembership)
		require.Equal(t, coordinator, g.Coordinator)
		require.Equal(t, new(int64(2)), g.Lag)
		require.InDelta(t, time.Now().Unix(), *g.LagSeconds, 600)
		require.Equal(t, []Assignment{{"t", []int32{0, 1}}}, g.Members[0].Assigned)
		require.Equal(t, []GroupPartition{
			{
				Trend: Trend{Outlook: "unknown"}, Topic: "t", MemberID: "m1",
				CommittedOffset: new(Offset(1)), HighWatermark: new(Offset(3)), LogEndOffset: new(Offset(3)), Lag: new(int64(2)), LagSeconds: g.LagSeconds,
			},
			{
				Trend: Trend{Outlook: "caught_up"}, Topic: "t", Partition: 1, MemberID: "m1",
				CommittedOffset: new(Offset(2)), HighWatermark: new(Offset(2)), LogEndOffset: new(Offset(2)), Lag: new(int64(0)), LagSeconds: new(0.0),
			},
		}, g.Partitions)
		require.Equal(t, "Member app joined.", g.Rebalances[0].Cause)
		require.NotNil(t, g.Rebalances[0].DurationMs)
		require.Equal(t, []string{"reset", "delete"}, g.Actions)

		listed := call[GroupList](f, http.MethodGet, "/groups", "").Groups
		require.Equal(t, []GroupSummary{{g.GroupMembership, PartialLag{}, 1, []string{"t"}, new(int64(2)), listed[0].LagSeconds}}, listed)
		require.InDelta(t, *g.LagSeconds, *listed[0].LagSeconds, 600)
	}
}

func TestLagWithoutACommitIsUnknown(t *testing.T) {
	for shard := range uint32(2) {
		f := newGroupFixture(t)
		f.addGroups(2)
		call[noContent](f, http.MethodDelete, "/groups/g0", "")
		name, path := f.groupOn(shard)
		call[noContent](f, http.MethodPut, path+"/offsets/t", `{"offsets":[{"partition":0,"offset":1}]}`)
		f.joinGroup(name, "t")

		g := call[Group](f, http.MethodGet, path, "")
		p := g.Partitions[1]
		require.Equal(t, []string{"no_commit", "no_commit"}, []string{g.Outlook, p.Outlook})
		require.Equal(t, []*int64{nil, nil}, []*int64{g.Lag, p.Lag})
		require.Equal(t, []*float64{nil, nil}, []*float64{g.LagSeconds, p.LagSeconds})
		require.Equal(t, []int64{2, 0, 2}, []int64{g.MinLag, p.MinLag, p.MaxLag})

		first := call[GroupList](f, http.MethodGet, "/groups?sort=lag", "").Groups[0]
		require.Equal(t, name, first.Name, "the known part of its lag ranks it above a group without lag")
		require.Nil(t, first.Lag)
		require.Equal(t, PartialLag{MinLag: 2, MinLagSeconds: first.MinLagSeconds, PartitionsWithoutCommit: 1}, first.PartialLag)
	}
}

func TestGroupsAreFilteredSortedAndPaged(t *testing.T) {
	f := newGroupFixture(t)
	for name, offset := range map[string]int{"App-1": 3, "app-2": 0, "other": 3, "unsampled": 0} {
		call[noContent](f, http.MethodPut, "/groups/"+name+"/offsets/t", fmt.Sprintf(`{"offsets":[{"partition":0,"offset":%d}]}`, offset))
		if name != "unsampled" {
			call[Group](f, http.MethodGet, "/groups/"+name, "")
		}
	}
	for query, want := range map[string][]string{
		"sort=name": {"App-1", "app-2", "other", "unsampled"}, "sort=lag": {"app-2", "App-1", "other", "unsampled"},
		"search=aPP": {"App-1", "app-2"}, "topic=t": {"App-1", "app-2", "other"}, "topic=pad": nil,
	} {
		var names []string
		for cursor, more := "", true; more; more = cursor != "" {
			page := call[GroupList](f, http.MethodGet, "/groups?limit=3&"+query+"&cursor="+cursor, "")
			require.Len(t, want, page.Total, query)
			for _, g := range page.Groups {
				names = append(names, g.Name)
				require.Equal(t, g.Name == "unsampled", g.Lag == nil)
			}
			cursor = page.NextCursor
		}
		require.Equal(t, want, names, query)
	}
}

// addGroups creates n sampled groups. Every seventh has lag.
func (f *fixture) addGroups(n int) {
	for i := range n {
		path := fmt.Sprint("/groups/g", i)
		call[noContent](f, http.MethodPut, path+"/offsets/t", fmt.Sprintf(`{"offsets":[{"partition":0,"offset":%d}]}`, min(3*(i%7), 3)))
		call[Group](f, http.MethodGet, path, "")
	}
}

func TestCoordinatorsRankTheirGroups(t *testing.T) {
	f := newGroupFixture(t)
	f.addGroups(30)
	found, err := f.admin.FindGroups(f.asSocket(), admin.GroupQuery{ByLag: true, Limit: 2})
	require.NoError(t, err)
	require.Len(t, found.Groups, 2*2, "each shard returns only its first groups")

	all := call[GroupList](f, http.MethodGet, "/groups?sort=lag", "").Groups
	for _, limit := range []int{1, 3, 8, 29, 30} {
		page := call[GroupList](f, http.MethodGet, fmt.Sprint("/groups?sort=lag&limit=", limit), "")
		require.Equal(t, all[:limit], page.Groups)
		require.Equal(t, 30, page.Total)
		require.Equal(t, limit < 30, page.NextCursor != "")
	}
	call[noContent](f, http.MethodDelete, "/groups/g0", "")
	all = slices.DeleteFunc(all, func(g GroupSummary) bool { return g.Name == "g0" })
	page := call[GroupList](f, http.MethodGet, "/groups?sort=lag&limit=3", "")
	require.Equal(t, all[:3], page.Groups)
	require.Equal(t, 29, page.Total)

	f.enforce("viewer",
		access.ACL{User: "viewer", Host: "*", Type: access.Topics, Name: "*", Operation: access.Describe},
		access.ACL{User: "viewer", Host: "*", Type: access.Groups, Name: "*", Operation: access.Describe},
		access.ACL{User: "viewer", Host: "*", Type: access.Groups, Name: "g2", Prefix: true, Operation: access.Describe, Deny: true})
	require.Equal(t, 29-11, call[GroupList](f, http.MethodGet, "/groups?sort=lag&limit=1", "").Total, "denied groups are not counted")
}

func TestGroupsWithDeadNode(t *testing.T) {
	f := newGroupFixture(t)
	local, localPath := f.groupOn(0)
	remote, remotePath := f.groupOn(1)
	call[noContent](f, http.MethodPut, localPath+"/offsets/t", `{"offsets":[{"partition":0,"offset":0}]}`)
	f.joinGroup(local, "t")
	f.joinGroup(remote, "t")
	f.Peers["n2"].Down = true

	list := call[GroupList](f, http.MethodGet, "/groups", "")
	require.Equal(t, []uint32{1}, list.UnavailableShards)
	require.Equal(t, 1, list.Total)
	g := call[Group](f, http.MethodGet, localPath, "")
	require.Nil(t, g.Lag, "a partial sum would understate the lag")
	require.Equal(t, new(int64(3)), g.Partitions[0].Lag)
	require.Nil(t, g.LagSeconds)
	require.Equal(t, GroupPartition{Trend: Trend{Outlook: "unknown"}, Topic: "t", Partition: 1, MemberID: "m1"}, g.Partitions[1])
	f.do(http.MethodGet, remotePath, "").requireError(http.StatusServiceUnavailable, "NO_LEADER")
}

func TestGroupsOfOlderRelease(t *testing.T) {
	f := newGroupFixture(t)
	f.Peers["n2"].Unimplemented = []string{"ProbePartitions", "GetGroupSummaries", "GetGroupReport"}
	name, path := f.groupOn(1)
	call[noContent](f, http.MethodPut, path+"/offsets/t", `{"offsets":[{"partition":0,"offset":0},{"partition":1,"offset":0}]}`)
	f.joinGroup(name, "t")
	g := call[Group](f, http.MethodGet, path, "")
	require.Equal(t, new(int64(5)), g.Lag)
	require.Nil(t, g.LagSeconds)
	require.Equal(t, "unknown", g.Outlook)
	require.Equal(t, []GroupSummary{{GroupMembership: g.GroupMembership, Members: 1, Topics: []string{}}}, call[GroupList](f, http.MethodGet, "/groups", "").Groups)
}

func TestGroupsHideWhatCallerMayNotDescribe(t *testing.T) {
	f := newGroupFixture(t)
	f.Meta.CreateTopic(t, "visible", 1, nil)
	f.joinGroup("mine", "t", "visible")
	f.joinGroup("theirs", "t")
	f.enforce("alice",
		access.ACL{User: "alice", Host: "*", Type: access.Groups, Name: "mine", Operation: access.Describe},
		access.ACL{User: "alice", Host: "*", Type: access.Topics, Name: "visible", Operation: access.Describe})

	require.NotContains(t, f.do(http.MethodGet, "/groups/mine", "").body, `"t"`)
	g := call[Group](f, http.MethodGet, "/groups/mine", "")
	require.Equal(t, new(int64(0)), g.Lag)
	require.Equal(t, new(0.0), g.LagSeconds)
	require.Empty(t, g.Actions)
	list := call[GroupList](f, http.MethodGet, "/groups", "")
	require.Equal(t, 1, list.Total)
	require.Equal(t, []GroupSummary{{g.GroupMembership, PartialLag{}, 1, []string{"visible"}, new(int64(0)), new(0.0)}}, list.Groups)
	for i := range 20 {
		f.joinGroup(fmt.Sprint("hidden-", i), "t")
	}
	require.Equal(t, list, call[GroupList](f, http.MethodGet, "/groups?sort=lag&limit=1", ""))
	require.Zero(t, call[GroupList](f, http.MethodGet, "/groups?topic=t", "").Total)
	f.do(http.MethodGet, "/groups/theirs", "").requireError(http.StatusForbidden, "PERMISSION_DENIED")
}

func TestOffsetsAreReset(t *testing.T) {
	f := newGroupFixture(t)
	name, path := f.groupOn(1)
	plan := func(fields string) ResetPlan {
		return call[ResetPlan](f, http.MethodPost, path+"/reset-plan", `{"topic":"t",`+fields+`}`)
	}
	require.Equal(t, []Move{{0, nil, 3}, {1, nil, 2}}, plan(`"to":"end"`).Moves, "the group need not exist")
	call[noContent](f, http.MethodPut, path+"/offsets/t", `{"offsets":[{"partition":0,"offset":"1"}]}`)
	from := new(Offset(1))
	require.Equal(t, []Move{{0, from, 0}, {1, nil, 0}}, plan(`"to":"start"`).Moves)
	beyondTheEnd := `{"topic":"t","to":"offset","offset":"9007199254740993"}`
	f.do(http.MethodPost, path+"/reset-plan", beyondTheEnd).requireError(http.StatusBadRequest, "OFFSET_OUT_OF_RANGE")
	require.Equal(t, []Move{{0, from, 2}}, plan(`"to":"offset","offset":2,"partition":0`).Moves)
	require.Equal(t, []Move{{1, nil, 0}}, plan(`"to":"timestamp","timestamp_ms":5,"partition":1`).Moves)
	require.Equal(t, []Move{{1, nil, 2}}, plan(`"to":"timestamp","timestamp_ms":6,"partition":1`).Moves)
	require.Equal(t, []GroupOffset{{Offset: 1}}, call[GroupOffsets](f, http.MethodGet, path+"/offsets/t", "").Offsets)
	for _, fields := range []string{`"to":"offset"`, `"to":"end","offset":1`, `"to":"timestamp"`, `"to":"start","timestamp_ms":1`} {
		f.do(http.MethodPost, path+"/reset-plan", `{"topic":"t",`+fields+`}`).requireError(http.StatusBadRequest, "INVALID_FIELD")
	}
	f.do(http.MethodPost, path+"/reset-plan", `{"topic":"t","to":"end","partition":2}`).requireError(http.StatusNotFound, "PARTITION_NOT_FOUND")

	call[noContent](f, http.MethodDelete, path, "")
	f.do(http.MethodDelete, path, "").requireError(http.StatusNotFound, "GROUP_NOT_FOUND")
	f.joinGroup(name, "t")
	require.Equal(t, 1, plan(`"to":"end"`).Members)
	require.Contains(t, f.do(http.MethodPut, path+"/offsets/t", `{"offsets":[{"partition":0,"offset":"3"}]}`).body, "GROUP_NOT_EMPTY")
	require.Contains(t, f.do(http.MethodDelete, path, "").body, "GROUP_NOT_EMPTY")
}

func TestGroupIsNeverBeyondItsEnd(t *testing.T) {
	f := newGroupFixture(t)
	topic, _ := f.Meta.View().Topic("t")
	f.Script(t, topic.PartitionIDs[0], "1 c1 1 1 a1 2")
	_, path := f.groupOn(0)
	for committed, want := range map[Offset]Offset{1: 4, 5: 5, 8: 8} {
		r := f.do(http.MethodPut, path+"/offsets/t", fmt.Sprintf(`{"offsets":[{"partition":0,"offset":%d}]}`, committed))
		require.Less(t, r.status, http.StatusMultipleChoices, r.body)
		p := call[Group](f, http.MethodGet, path, "").Partitions[0]
		require.Equal(t, want, *p.HighWatermark)
		require.EqualValues(t, want-committed, *p.Lag)
		require.Equal(t, new(Offset(9)), p.LogEndOffset)
	}
}
