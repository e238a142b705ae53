package clients

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/internal/events"
	"github.com/streamhouse/streamhouse/internal/pause"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

type request = streamhousev1.ListClientsRequest

var everything = Scope{Topic: func(string) bool { return true }, Group: func(string) bool { return true }}

// fixture is a running table on a virtual clock.
type fixture struct {
	*Table
	t   *testing.T
	reg *prometheus.Registry
}

func withTable(t *testing.T, cfg Config, test func(*testing.T, *fixture)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { test(t, startTable(t, cfg)) })
}

func startTable(t *testing.T, cfg Config) *fixture {
	t.Helper()
	f := &fixture{t: t, reg: prometheus.NewPedanticRegistry()}
	cfg.NodeID, cfg.Events, cfg.Registerer = "n1", new(events.Log), f.reg
	f.Table = New(cfg)
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { _ = f.Run(ctx) })
	t.Cleanup(func() { cancel(); wg.Wait() })
	return f
}

// advance moves the virtual clock, and lets the sampler finish.
func advance(t *testing.T, d time.Duration) {
	t.Helper()
	require.NoError(t, pause.For(t.Context(), d))
	synctest.Wait()
}

// eachSecond calls fn at the start of each second of d.
func (f *fixture) eachSecond(d time.Duration, fn func()) {
	for range int(d.Seconds()) {
		fn()
		advance(f.t, time.Second)
	}
}

func (f *fixture) row(name string) *Row { return f.rowAt(name, "10.0.0.1") }

func (f *fixture) rowAt(name, host string) *Row {
	return f.Resolve(Key{User: "u", Name: name, Host: host, Protocol: Kafka, Software: "lib 1.0"})
}

// only returns the one client with the name.
func (f *fixture) only(name string) *streamhousev1.Client {
	f.t.Helper()
	listed := list(&request{Name: name, SinceMs: maxIdle.Milliseconds()}, everything, f.Table).GetClients()
	require.Len(f.t, listed, 1)
	return listed[0]
}

// metric returns the values of a metric, by the values of its labels.
func (f *fixture) metric(name string) map[string]float64 {
	f.t.Helper()
	families, err := f.reg.Gather()
	require.NoError(f.t, err)
	values := make(map[string]float64)
	for _, family := range families {
		for _, m := range family.GetMetric() {
			labels := ""
			for _, l := range m.GetLabel() {
				labels += "/" + l.GetValue()
			}
			if family.GetName() == name {
				values[labels] = m.GetCounter().GetValue() + m.GetGauge().GetValue()
			}
		}
	}
	return values
}

// list sums the tables as those of the nodes n1, n2 and so on.
func list(req *request, scope Scope, tables ...*Table) *streamhousev1.ListClientsResponse {
	if req.GetLimit() == 0 {
		req.Limit = 10_000
	}
	nodes := make(map[string]*nodev1.ListClientRowsResponse)
	for i, table := range tables {
		nodes[fmt.Sprint("n", i+1)] = table.List(req)
	}
	return Sum(nodes, req, scope)
}

func namesOf[T interface{ GetName() string }](items []T) (names []string) {
	for _, item := range items {
		names = append(names, item.GetName())
	}
	return names
}

func totalRequests(tables ...*Table) (total int64) {
	for _, c := range list(&request{SinceMs: maxIdle.Milliseconds()}, everything, tables...).GetClients() {
		total += c.GetTotals().GetRequests()
	}
	return total
}

func repeat(n int, fn func()) {
	for range n {
		fn()
	}
}
