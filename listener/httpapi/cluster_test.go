package httpapi

import (
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/events"
)

func TestClusterRoutes(t *testing.T) {
	f := newFixture(t)
	f.Meta.CreateTopic(t, "second", 5, nil)
	c := call[Cluster](f, http.MethodGet, "/cluster", "")
	require.Equal(t, []int{2, 6, 6}, []int{c.Topics, c.Partitions, c.Shards[0].Partitions + c.Shards[1].Partitions})
	require.Len(t, call[ClusterStorage](f, http.MethodGet, "/cluster/storage", "").Shards, 2)

	for _, step := range [][2]string{{"drain", "draining"}, {"undrain", "active"}, {"decommission", "decommissioning"}} {
		f.do(http.MethodPost, "/cluster/nodes/n9/"+step[0], "").requireError(http.StatusNotFound, "NODE_NOT_FOUND")
		call[noContent](f, http.MethodPost, "/cluster/nodes/n3/"+step[0], "")
		require.Equal(t, step[1], call[Cluster](f, http.MethodGet, "/cluster", "").Nodes[2].State, "a change is visible at once")
	}
	call[noContent](f, http.MethodPut, "/cluster/shards/1/leader", `{"node":"n1"}`)
	require.Equal(t, 1, f.Peers["n2"].Count("TransferLeadership n1/r"))
	f.do(http.MethodPut, "/cluster/shards/7/leader", `{"node":"n1"}`).requireError(http.StatusNotFound, "SHARD_NOT_FOUND")
	f.do(http.MethodPut, "/cluster/shards/4294967297/leader", `{"node":"n1"}`).requireError(http.StatusBadRequest, "INVALID_FIELD")
}

func TestCordonRoutes(t *testing.T) {
	f := newFixture(t)
	f.Meta.FinishUpgrade(t)
	for _, action := range []string{"cordon", "uncordon"} {
		f.do(http.MethodPost, "/cluster/nodes/n9/"+action, "").requireError(http.StatusNotFound, "NODE_NOT_FOUND")
		call[noContent](f, http.MethodPost, "/cluster/nodes/n3/"+action, "")
		n := call[Cluster](f, http.MethodGet, "/cluster", "").Nodes[2]
		require.Equal(t, action == "cordon", n.Cordoned)
		require.Equal(t, Fitness{State: "unknown", Causes: []string{}}, n.Fitness)
	}
}

func TestEventsHideGroupsAndNameMissingNodes(t *testing.T) {
	var log events.Log
	for i, group := range []string{"", "visible", "secret"} {
		log.Record(events.Event{Time: time.UnixMilli(int64(i + 1)), Kind: events.KindRebalance, Group: group, Message: "About " + group})
	}
	f := newFixture(t, func(c *backendConfig) { c.admin.Events = &log })
	f.Peers["n2"].OldRelease, f.Peers["n3"].Down = true, true
	f.enforce("viewer",
		access.ACL{User: "viewer", Operation: access.Describe, Type: access.Clusters},
		access.ACL{User: "viewer", Operation: access.Describe, Type: access.Groups, Name: "visible"})
	require.Equal(t, EventList{
		Events:       []Event{{TimeMs: 2, Kind: "rebalance", Severity: "info", Message: "About visible", Group: "visible"}},
		Total:        2,
		MissingNodes: []string{"n2", "n3"},
	}, call[EventList](f, http.MethodGet, "/cluster/events?limit=1", ""))
	require.Equal(t, 1, call[EventList](f, http.MethodGet, "/cluster/events?kind=rebalance&search=VISIBLE", "").Total)
	require.Zero(t, call[EventList](f, http.MethodGet, "/cluster/events?search=secret", "").Total)
	require.Empty(t, call[EventList](f, http.MethodGet, "/cluster/events?severity=error", "").Events)
}

func TestEventsReplaceInvalidUTF8InGroupNames(t *testing.T) {
	var log events.Log
	log.Record(events.Event{Kind: events.KindRebalance, Group: "a\xffb"})
	f := newFixture(t, func(c *backendConfig) { c.admin.Events = &log })
	require.Equal(t, "a?b", call[EventList](f, http.MethodGet, "/cluster/events", "").Events[0].Group)
}
