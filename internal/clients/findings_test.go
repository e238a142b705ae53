package clients

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/internal/events"
)

func (f *fixture) findings() (kinds []string) {
	for _, c := range list(&request{}, everything, f.Table).GetClients() {
		for _, finding := range c.GetFindings() {
			kinds = append(kinds, finding.GetKind())
		}
	}
	return kinds
}

func (f *fixture) timeline() []events.Event {
	return events.Timeline(map[string][]events.Event{"n1": f.cfg.Events.Events()})
}

func fail(r *Row, fault bool) {
	r.CountOperation()
	r.CountFailure(Failure{Reason: "PERMISSION_DENIED", Topic: "secret", Group: "secret", Fault: fault})
}

func TestConditions(t *testing.T) {
	for name, c := range map[string]struct {
		perSecond func(r *Row, second int)
		want      []string
	}{
		"60 producers":    {func(r *Row, _ int) { r.CountProducer() }, nil},
		"120 producers":   {func(r *Row, _ int) { repeat(2, r.CountProducer) }, []string{"producer_churn"}},
		"300 connections": {func(r *Row, _ int) { repeat(5, r.CountConnection) }, nil},
		"360 connections": {func(r *Row, _ int) { repeat(6, r.CountConnection) }, []string{"connection_churn"}},
		"half fail":       {func(r *Row, _ int) { fail(r, true); r.CountOperation() }, nil},
		"most fail":       {func(r *Row, _ int) { fail(r, true); fail(r, true); r.CountOperation() }, []string{"failing"}},
		"an outage":       {func(r *Row, _ int) { fail(r, false) }, nil},
		"no operation":    {func(r *Row, _ int) { r.CountFailure(Failure{Fault: true}) }, []string{"failing"}},
		"6 faults":        {func(r *Row, second int) { repeat(1-min(second%10, 1), func() { fail(r, true) }) }, nil},
		"short delays":    {func(r *Row, _ int) { repeat(100, func() { r.CountThrottle(400 * time.Millisecond) }) }, nil},
		"long delays":     {func(r *Row, _ int) { r.CountThrottle(600 * time.Millisecond) }, []string{"throttled"}},
		"bursts":          {func(r *Row, second int) { repeat(100*(1-min(second%100, 1)), r.CountProducer) }, nil},
	} {
		t.Run(name, func(t *testing.T) {
			withTable(t, Config{}, func(t *testing.T, f *fixture) {
				second := 0
				f.eachSecond(5*time.Minute, func() { c.perSecond(f.row("app"), second); second++ })
				require.Equal(t, c.want, f.findings())
				require.Len(t, f.timeline(), len(c.want))
			})
		})
	}
}

func TestFindingStartsAndEndsAfterThreeMinutes(t *testing.T) {
	withTable(t, Config{}, func(t *testing.T, f *fixture) {
		gauge := map[string]float64{"/producer_churn": 0, "/connection_churn": 0, "/failing": 0, "/throttled": 0}
		require.Equal(t, gauge, f.metric("streamhouse_client_findings"))
		since, n := time.Now().Add(sampleInterval), 0
		churn := func() { // No row alone is above the limit.
			repeat(20, func() { n++; f.rowAt(fmt.Sprint("producer-", n), fmt.Sprint("host", n%40)).CountProducer() })
		}
		f.eachSecond(3*time.Minute, churn)
		require.Empty(t, f.findings())
		f.eachSecond(sampleInterval, churn)
		require.Equal(t, []string{"producer_churn"}, f.findings())
		finding := f.only("producer-*").GetFindings()[0]
		require.Equal(t, since.UnixMilli(), finding.GetSinceMs())
		require.Equal(t, "it creates 1200 producers a minute", finding.GetDetail())
		require.InDelta(t, 1, f.metric("streamhouse_client_findings")["/producer_churn"], 0)

		advance(t, 3*time.Minute+40*time.Second) // The rate stays above the limit for 50 s.
		require.Equal(t, []string{"producer_churn"}, f.findings(), "the list explains the alert, although the client has gone")
		advance(t, sampleInterval)
		require.Empty(t, f.findings())
		require.Equal(t, gauge, f.metric("streamhouse_client_findings"))
		require.Empty(t, f.conditions)

		got := f.timeline()
		require.Len(t, got, 2)
		require.Equal(t, `Client "producer-*" of user u no longer has the finding producer_churn on node n1.`, got[0].Message)
		require.Equal(t, `Client "producer-*" of user u has the finding producer_churn on node n1: it creates 1200 producers a minute. `+
			finding.GetRemedy(), got[1].Message)
		require.Equal(t, []any{events.KindClient, events.Warning}, []any{got[1].Kind, got[1].Severity})
	})
}

func TestEventsKeepNamesAsTextAndNameNoResource(t *testing.T) {
	withTable(t, Config{FindingDelay: time.Second}, func(t *testing.T, f *fixture) {
		for i := range 30 {
			repeat(10, func() { fail(f.row(fmt.Sprint("\x1b[2J\n{nodes}", i)), true) })
		}
		advance(t, sampleInterval)
		require.Len(t, f.timeline(), 30, "one client's event does not evict another's")
		for _, e := range f.timeline() {
			require.Contains(t, e.Message, `Client "\x1b[2J\n\x7bnodes}`)
			require.Contains(t, e.Message, "on node n1: 10 of its 10 requests within a minute failed (100%).")
			require.NotContains(t, e.Message, "secret")
		}
	})
}

func TestListedFindingHasTheEvidenceOfAllNodes(t *testing.T) {
	withTable(t, Config{}, func(t *testing.T, f *fixture) {
		other := startTable(t, Config{})
		f.eachSecond(4*time.Minute, func() {
			repeat(15, f.row("app").CountProducer)
			repeat(5, other.row("app").CountProducer)
		})
		findings := list(&request{}, everything, f.Table, other.Table).GetClients()[0].GetFindings()
		require.Len(t, findings, 1)
		require.Equal(t, "it creates 1200 producers a minute", findings[0].GetDetail())
	})
}

func TestFailingAgreesWithTheRequestsAndErrors(t *testing.T) {
	withTable(t, Config{}, func(t *testing.T, f *fixture) {
		f.eachSecond(4*time.Minute, func() {
			repeat(2, f.row("app").CountRequest)
			fail(f.row("app"), true)
		})
		c := f.only("app")
		require.InDelta(t, 1.0/3, c.GetRates().GetErrors()/c.GetRates().GetRequests(), 0.001)
		require.Regexp(t, `^\d+ of its \d+ requests within a minute failed \(33%\)$`, c.GetFindings()[0].GetDetail())
		f.eachSecond(2*time.Minute, f.row("app").CountOperation)
		require.Contains(t, f.only("app").GetFindings()[0].GetDetail(), ", as last measured on node n1")
	})
}
