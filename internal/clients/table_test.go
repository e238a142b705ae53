package clients

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func useEveryMethod(r *Row) {
	r.Attach()
	r.CountConnection()
	r.CountOperation()
	r.CountProducer()
	r.CountWrite("orders", 100, 3, 2)
	r.CountRead("orders", 50, 4)
	r.NameTopic("stock")
	r.UseGroup("billing")
	r.CountThrottle(time.Second)
	r.CountFailure(Failure{Reason: "INVALID_FIELD", Field: "records.key", Topic: "prices", Fault: true})
	r.Detach()
}

func TestNilTableCountsNothing(t *testing.T) {
	var table *Table
	require.Nil(t, table.ResolveFailedLogin("10.0.0.1"))
	r := table.Resolve(Key{Name: "a"})
	useEveryMethod(r)
	require.Zero(t, r.Key())
}

func TestCountingDoesNotAllocate(t *testing.T) {
	table := New(Config{})
	key := Key{User: "u", Name: "app-" + someUUID + "-1", Host: "10.0.0.1", Protocol: GRPC, Software: "lib 1.0"}
	require.Zero(t, testing.AllocsPerRun(100, func() { useEveryMethod(table.Resolve(key)) }))
}

func TestKeysAreFolded(t *testing.T) {
	table := New(Config{})
	require.Same(t, table.Resolve(Key{Name: "producer-1"}), table.Resolve(Key{Name: "producer-2"}))
	for key, want := range map[Key]string{
		{Software: "curl/8.5.0"}: "curl/8.5.0",
		{}:                       Unnamed,
		{Name: Other}:            "other",
		{Software: FailedLogins}: "failed logins",
	} {
		require.Equal(t, want, table.Resolve(key).Key().Name)
	}
}

func TestRandomNamesShareTheRowOfTheirHost(t *testing.T) {
	withTable(t, Config{}, func(t *testing.T, f *fixture) {
		for i := range maxRowsPerHost {
			f.row(fmt.Sprint("c", i)).CountRequest()
		}
		require.Empty(t, list(&request{}, everything, f.Table).GetOverflowedNodes())
		for i := range 50 {
			f.row(fmt.Sprint("late", i)).CountRequest()
		}
		other := f.only(Other)
		require.Equal(t, []any{"u", []string{"10.0.0.1"}, int64(50)}, []any{other.GetUser(), other.GetHosts(), other.GetTotals().GetRequests()})
		require.Equal(t, "late", f.rowAt("late", "10.0.0.2").Key().Name, "another host has its own limit")

		connected := f.row("late")
		connected.Attach()
		advance(t, minIdle)
		require.Equal(t, []string{"n1"}, list(&request{}, everything, f.Table).GetOverflowedNodes(), "a connection is still anonymous")
		connected.Detach()
		advance(t, 2*rateWindow)
		require.Empty(t, list(&request{}, everything, f.Table).GetOverflowedNodes())
		require.Equal(t, "late", f.row("late").Key().Name, "idle rows do not block their host")
	})
}

func TestFullTableEvictsTheLongestIdleRowAndKeepsItsCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fixture{Table: New(Config{}), t: t}
		connected, kept := f.row("connected"), f.row("kept")
		connected.Attach()
		kept.CountRequest()
		advance(t, 5*time.Second)
		for i := range maxRows - 2 {
			f.rowAt("filler", fmt.Sprint("host", i)).CountRequest()
		}
		require.Same(t, f.other, f.row("new"), "no row has been idle for long enough")

		advance(t, minIdle-5*time.Second)
		require.Equal(t, "new", f.row("new").Key().Name)
		require.Same(t, f.other, f.row("newer"), "the connected row stays")
		other := f.only(Other)
		require.EqualValues(t, 1, other.GetTotals().GetRequests())
		require.Zero(t, other.GetRates().GetRequests())

		advance(t, 5*time.Second)
		kept.Attach()
		kept.CountRequest()
		require.EqualValues(t, 1, f.only("kept").GetConnections(), "a row that a stream has kept returns to the table")
		kept.Detach()
		require.Zero(t, f.only("kept").GetConnections())
		require.EqualValues(t, maxRows, totalRequests(f.Table))
		require.Len(t, f.rows, maxRows)
	})
}

func TestConcurrentEvictionsLoseNoCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const writers, rounds = 4, 20
		f := &fixture{Table: New(Config{}), t: t}
		var kept []*Row
		for round := range rounds {
			var wg sync.WaitGroup
			wg.Go(f.sample)
			for w := range writers {
				wg.Go(func() {
					for i := range maxRowsPerHost {
						f.row(fmt.Sprint(round, "/", w, "/", i)).CountRequest()
						if len(kept) > 0 {
							kept[(w*31+i)%len(kept)].CountRequest()
						} else {
							f.other.CountRequest()
						}
					}
				})
			}
			wg.Wait()
			kept = f.allRows()[:maxRowsPerHost/2]
			advance(t, minIdle)
		}
		require.EqualValues(t, 2*writers*rounds*maxRowsPerHost, totalRequests(f.Table))
	})
}

func TestFailedLoginsDoNotDisplaceClients(t *testing.T) {
	f := &fixture{Table: New(Config{}), t: t}
	for i := range 2 * maxRows {
		f.ResolveFailedLogin(fmt.Sprint("host", i)).CountRequest()
	}
	logins := f.only(FailedLogins)
	require.EqualValues(t, maxLoginRows, logins.GetHostCount())
	require.Len(t, logins.GetHosts(), maxListedHosts)
	require.EqualValues(t, 2*maxRows, totalRequests(f.Table))
	require.Equal(t, "app", f.row("app").Key().Name)
}

func TestIdleRowsAndEntriesExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fixture{Table: New(Config{}), t: t}
		useEveryMethod(f.row("gone"))
		useEveryMethod(f.row("connected"))
		f.row("connected").Attach()
		advance(t, maxIdle-time.Second)
		f.sample()
		require.Len(t, f.only("gone").GetTopics(), 3)
		advance(t, time.Second)
		f.sample()
		require.Len(t, f.rows, 1)
		require.Empty(t, f.only("connected").GetTopics())
		require.Empty(t, f.only("connected").GetGroups())
		require.Zero(t, f.topics.used.Load())
		require.Zero(t, f.groups.used.Load())
	})
}

func TestEntriesAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fixture{Table: New(Config{}), t: t}
		f.topics.limit = 100
		for i := range 101 {
			f.row("app").CountWrite(fmt.Sprintf("t%03d", i), 1, 1, 1)
			advance(t, 2*time.Second)
		}
		f.sample()
		require.Len(t, f.only("app").GetTopics(), 100)
		require.EqualValues(t, 101, f.only("app").GetTotals().GetWrittenBytes())
		require.NotEmpty(t, list(&request{}, everything, f.Table).GetOverflowedNodes())

		for i := range maxGroupsPerRow + 1 {
			f.row("app").UseGroup(fmt.Sprint("g", i))
		}
		require.Len(t, f.only("app").GetGroups(), maxGroupsPerRow)

		advance(t, minIdle)
		f.sample()
		f.row("app").CountWrite("u", 1, 1, 1)
		f.row("app").UseGroup("new")
		names := namesOf(f.only("app").GetTopics())
		require.Equal(t, []any{99, "t002", "u"}, []any{len(names), names[0], names[98]})
		require.Contains(t, f.only("app").GetGroups(), "new")
	})
}

func TestNamesThatACLsWouldNotMatchAreNotKept(t *testing.T) {
	f := &fixture{Table: New(Config{}), t: t}
	for _, name := range []string{"secret\xff", strings.Repeat("secret", 100)} {
		f.row("app").CountFailure(Failure{Reason: "PERMISSION_DENIED", Group: name})
		require.Empty(t, f.only("app").GetGroups())
		require.Empty(t, f.only("app").GetLastError().GetGroup())
	}
}
