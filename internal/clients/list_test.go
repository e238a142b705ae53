package clients

import (
	"fmt"
	"math"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

func TestClientIsTheSumOfItsRowsBeforeAnySample(t *testing.T) {
	withTable(t, Config{}, func(t *testing.T, n1 *fixture) {
		n2, first := startTable(t, Config{}), time.Now().UnixMilli()
		useEveryMethod(n1.row("app-1"))
		advance(t, 2*time.Second)
		r := n2.Resolve(Key{User: "u", Name: "app-2", Host: "10.0.0.2", Protocol: HTTP})
		useEveryMethod(r)
		r.Attach()
		last := time.Now().UnixMilli()

		got := list(&request{Name: "app-7"}, everything, n1.Table, n2.Table)
		want := &streamhousev1.ListClientsResponse{Total: 1, RestartedNodes: []string{"n1", "n2"}, Clients: []*streamhousev1.Client{{
			Name: "app-*", User: "u", Protocols: []string{"http", "kafka"}, Software: []string{"lib 1.0"}, Nodes: []string{"n1", "n2"},
			Hosts: []string{"10.0.0.1", "10.0.0.2"}, HostCount: 2, Connections: 1, FirstSeenMs: first, LastSeenMs: last, Groups: []string{"billing"},
			Totals: &streamhousev1.ClientTotals{
				Requests: 2, Errors: 2, WrittenBytes: 200, WrittenRecords: 6, WrittenBatches: 4, ReadBytes: 100, ReadRecords: 8,
				NewConnections: 2, NewProducers: 2, ThrottledMs: 2000,
			},
			Rates: &streamhousev1.ClientRates{
				Requests: 1, Errors: 1, WrittenBytes: 100, WrittenRecords: 3, WrittenBatches: 2, ReadBytes: 50, ReadRecords: 4,
				NewConnections: 1, NewProducers: 1, Throttled: 0.5,
			},
			Topics: []*streamhousev1.ClientTopic{
				{Name: "orders", WrittenBytes: 200, LastWriteMs: last, ReadBytes: 100, LastReadMs: last},
				{Name: "prices", LastRequestMs: last},
				{Name: "stock", LastRequestMs: last},
			},
			LastError: &streamhousev1.ClientError{TimeMs: last, Reason: "INVALID_FIELD", Topic: "prices", Remedy: remedyKey},
		}}}
		require.True(t, proto.Equal(want, got), "want %v\ngot  %v", want, got)
	})
}

func TestRatesAreRightAtEveryAge(t *testing.T) {
	withTable(t, Config{}, func(t *testing.T, f *fixture) {
		advance(t, 33*time.Second)
		for age := range 150 {
			repeat(5, f.row("steady").CountRequest)
			f.rowAt("jobs", fmt.Sprint("host", age)).CountRequest()
			advance(t, time.Second)
			require.InDelta(t, 5, f.only("steady").GetRates().GetRequests(), 0.001, "after %d s", age)
			require.InDelta(t, 1, f.only("jobs").GetRates().GetRequests(), 0.1, "after %d s", age)
		}
		advance(t, 30*time.Second)
		require.InDelta(t, 2.5, f.only("steady").GetRates().GetRequests(), 0.001)
		advance(t, 31*time.Second)
		require.Zero(t, f.only("steady").GetRates().GetRequests())
	})
}

func TestSinceAddsTheClientsThatHaveGone(t *testing.T) {
	withTable(t, Config{}, func(t *testing.T, f *fixture) {
		f.row("gone").CountRequest()
		f.row("connected").Attach()
		f.rowAt("moved", "10.0.0.9").CountRequest()
		advance(t, 5*time.Minute)
		f.row("moved").CountRequest()

		res := list(&request{}, everything, f.Table)
		require.Equal(t, []string{"connected", "moved"}, namesOf(res.GetClients()))
		require.Equal(t, []string{"10.0.0.1"}, res.GetClients()[1].GetHosts())
		require.EqualValues(t, 2, res.GetClients()[1].GetTotals().GetRequests())
		require.Empty(t, res.GetRestartedNodes())

		res = list(&request{SinceMs: math.MaxInt64}, everything, f.Table)
		require.Len(t, res.GetClients(), 3)
		require.Equal(t, []string{"n1"}, res.GetRestartedNodes())
		require.Empty(t, res.GetOverflowedNodes())

		f.started = f.started.Add(-maxIdle)
		require.Empty(t, list(&request{SinceMs: math.MaxInt64}, everything, f.Table).GetRestartedNodes(), "no period exceeds maxIdle")
	})
}

func TestGroupOrTopicSelectsAHostsRowsOnAllNodes(t *testing.T) {
	n1, n2 := &fixture{Table: New(Config{})}, &fixture{Table: New(Config{})}
	n1.row("rdkafka").UseGroup("billing")
	n2.row("rdkafka").CountRead("orders", 100, 1)
	n2.row("rdkafka").CountRead("prices", 10, 1)
	n2.rowAt("rdkafka", "10.0.0.2").CountRead("clicks", 1, 1)
	for _, req := range []*request{{Group: "billing"}, {Topic: "orders"}, {Group: "billing", Topic: "orders"}, {Host: "10.0.0.1", User: "u"}} {
		listed := list(req, everything, n1.Table, n2.Table).GetClients()
		require.Len(t, listed, 1, req)
		require.Equal(t, []string{"10.0.0.1"}, listed[0].GetHosts(), req)
		require.Equal(t, []string{"billing"}, listed[0].GetGroups(), req)
		require.EqualValues(t, 110, listed[0].GetTotals().GetReadBytes(), req)
		require.Equal(t, req.GetTopic() == "", len(listed[0].GetTopics()) == 2, req)
	}
	for _, req := range []*request{{Group: "billing", Topic: "clicks"}, {User: "v"}, {Name: "java"}} {
		require.Empty(t, list(req, everything, n1.Table, n2.Table).GetClients(), req)
	}
}

func TestOrders(t *testing.T) {
	withTable(t, Config{FindingDelay: time.Second}, func(t *testing.T, f *fixture) {
		f.row("a").CountRequest()
		f.row("write").CountWrite("t", 9, 1, 1)
		f.row("read").CountRead("t", 8, 1)
		repeat(2, f.row("requests").CountRequest)
		f.row("errors").CountFailure(Failure{})
		repeat(100, f.row("producers").CountProducer)
		f.row("connections").Attach()
		f.row("new_connections").CountConnection()
		advance(t, sampleInterval)
		for name, order := range streamhousev1.ClientOrder_value {
			want := strings.NewReplacer("client_order_", "", "unspecified", "producers", "name", "a").Replace(strings.ToLower(name))
			res := list(&request{Order: streamhousev1.ClientOrder(order), Limit: 1}, everything, f.Table)
			require.Equal(t, []string{want}, namesOf(res.GetClients()), name)
			require.EqualValues(t, 8, res.GetTotal())
		}
		require.Equal(t, []string{"producers", "write", "read", "a"}, namesOf(list(&request{Limit: 4}, everything, f.Table).GetClients()))
	})
}

func TestOutageDoesNotHideARecentFault(t *testing.T) {
	withTable(t, Config{}, func(t *testing.T, f *fixture) {
		f.row("app").CountFailure(Failure{Reason: "PERMISSION_DENIED", Fault: true})
		for _, want := range []string{"PERMISSION_DENIED", "NO_LEADER"} {
			advance(t, 40*time.Second)
			f.row("app").CountFailure(Failure{Reason: "NO_LEADER"})
			f.rowAt("app", "10.0.0.2").CountFailure(Failure{Reason: "NO_LEADER"})
			require.Equal(t, want, f.only("app").GetLastError().GetReason())
		}
	})
}

func TestHeaviestWeighsRequestsAndBytes(t *testing.T) {
	f := &fixture{Table: New(Config{})}
	heaviest := func() string { name, user := f.Heaviest(); return user + "/" + name }
	f.row("idle").Attach()
	require.Equal(t, "/", heaviest())
	f.row("bulk").CountRequest()
	f.row("bulk").CountWrite("t", 1000, 1, 1)
	repeat(3, f.row("chatty").CountRequest)
	require.Equal(t, "u/bulk", heaviest())
	repeat(100, func() { f.row("chatty").CountRequest(); f.row("chatty").CountRead("t", 1, 1) })
	require.Equal(t, "u/chatty", heaviest())
}

func TestEveryFailureHasARemedy(t *testing.T) {
	require.Equal(t, remedyDenied, remedyOf(Failure{Reason: "PERMISSION_DENIED"}))
	require.Equal(t, remedyKey, remedyOf(Failure{Reason: "CORRUPT_BATCH", Field: "records.key"}))
	require.Equal(t, remedyInvalid, remedyOf(Failure{Reason: "INVALID_FIELD", Field: "max_bytes"}))
	require.Equal(t, remedyOutage, remedyOf(Failure{Reason: "CANCELED"}))
	require.Regexp(t, "^A restart .* needs no change", remedyOf(Failure{Reason: "UNRELEASED_INSTANCE_ID"}))
	require.Equal(t, remedyUnknown, remedyOf(Failure{Reason: "OF_A_LATER_RELEASE"}))
}

func TestRemovedNodeIsRememberedForThePeriod(t *testing.T) {
	var removed atomic.Bool
	nodes := func() []string {
		if removed.Load() {
			return []string{"n1"}
		}
		return []string{"n1", "n2"}
	}
	withTable(t, Config{Nodes: nodes}, func(t *testing.T, f *fixture) {
		advance(t, time.Minute)
		removed.Store(true)
		advance(t, time.Hour)
		require.Equal(t, []string{"n1"}, f.RecentNodes(&request{}))
		require.ElementsMatch(t, []string{"n1", "n2"}, f.RecentNodes(&request{SinceMs: 2 * time.Hour.Milliseconds()}))
	})
}
