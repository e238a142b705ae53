package clients

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/internal/events"
)

const (
	maxProducersPerMinute   = 60
	maxConnectionsPerMinute = 300
	minFaultsPerMinute      = 10
)

// mistake is a kind of finding.
type mistake struct {
	kind string
	// measure returns the evidence, and whether it meets the condition.
	measure func(a *activity) (e evidence, holds bool)
	// describe returns the evidence as a clause.
	describe func(e evidence) string
	remedy   string
}

// evidence is a figure, and the total that it is a part of if there is one. A float32 keeps a condition small.
type evidence struct{ figure, total float32 }

func figure(v float64) evidence { return evidence{figure: float32(v)} }

func clause(format string) func(evidence) string {
	return func(e evidence) string { return fmt.Sprintf(format, e.figure) }
}

// describeFailures uses the figures that a list shows as requests and errors, and names their period, because the
// totals beside it cover a longer one.
func describeFailures(e evidence) string {
	failed, total := math.Round(float64(e.figure)), max(math.Round(float64(e.total)), 1)
	return fmt.Sprintf("%.0f of its %.0f requests within a minute failed (%.0f%%)", failed, total, 100*failed/total)
}

var mistakes = [...]mistake{
	{
		kind: "producer_churn", describe: clause("it creates %.0f producers a minute"),
		measure: func(a *activity) (evidence, bool) {
			return figure(a.perMinute(newProducers)), a.perMinute(newProducers) > maxProducersPerMinute
		},
		remedy: "Create one producer when the application starts, and share it between requests. " +
			"The cluster keeps state for each producer that has written.",
	},
	{
		kind: "connection_churn", describe: clause("it opens %.0f connections a minute"),
		measure: func(a *activity) (evidence, bool) {
			return figure(a.perMinute(newConnections)), a.perMinute(newConnections) > maxConnectionsPerMinute
		},
		remedy: "Create one client when the application starts, and keep it open. " +
			"If the application does that, check whether it keeps restarting, or whether a proxy closes its connections.",
	},
	{
		kind: "failing", describe: describeFailures,
		measure: func(a *activity) (evidence, bool) {
			// A client can fail before it gets to write, read or commit, so it may have more faults than operations.
			share := a.counts[faults] / max(a.counts[operations], a.counts[faults], 1)
			e := evidence{float32(a.counts[failures]), float32(max(a.counts[requests], a.counts[failures]))}
			return e, a.perMinute(faults) >= minFaultsPerMinute && share > 0.5
		},
		remedy: "Fix the cause of its last error, which `streamhouse client describe` explains, or stop the client.",
	},
	{
		kind: "throttled", describe: clause("quotas delay it %.0f%% of the time"),
		measure: func(a *activity) (evidence, bool) { return figure(100 * a.throttledShare()), a.throttledShare() > 0.5 },
		remedy:  "Reduce the traffic of the user's clients, or raise the user's quota.",
	},
}

// condition tracks one mistake of one client. The zero value means that the client does not make it.
type condition struct {
	sinceMs, lastHeldMs int64
	evidence            evidence
	found               bool // the condition has held for long enough to be a finding
}

type conditions [len(mistakes)]condition

// evaluateLocked starts and ends findings. The caller holds sampleMu.
func (t *Table) evaluateLocked(active map[identity]*activity, now time.Time) {
	for who, a := range active {
		for i := range mistakes {
			if e, holds := mistakes[i].measure(a); holds {
				if t.conditions[who] == nil {
					t.conditions[who] = new(conditions)
				}
				c := &t.conditions[who][i]
				c.sinceMs, c.lastHeldMs, c.evidence = cmp.Or(c.sinceMs, now.UnixMilli()), now.UnixMilli(), e
			}
		}
	}
	delayMs := (t.cfg.FindingDelay - tickInterval).Milliseconds() // A sample that is slightly early still counts.
	for _, who := range slices.SortedFunc(maps.Keys(t.conditions), identity.compare) {
		all := t.conditions[who]
		for i := range all {
			switch c := &all[i]; {
			case c.lastHeldMs == now.UnixMilli():
				if !c.found && c.lastHeldMs-c.sinceMs >= delayMs {
					c.found = true
					t.recordEvent(who, &mistakes[i], c)
				}
			case !c.found:
				*c = condition{}
			case now.UnixMilli()-c.lastHeldMs >= delayMs:
				*c = condition{}
				t.recordEvent(who, &mistakes[i], c)
			}
		}
		if *all == (conditions{}) {
			delete(t.conditions, who)
		}
	}
	t.conditions = rebuilt(t.conditions)
}

func (i identity) compare(other identity) int {
	return cmp.Or(strings.Compare(i.name, other.name), strings.Compare(i.user, other.user))
}

// recordEvent records the start or the end of a finding. The event names no topic and no group, so everyone who may
// list the clients may see it.
func (t *Table) recordEvent(who identity, m *mistake, c *condition) {
	subject := `Client "` + escape(who.name) + `"`
	if who.user != "" {
		subject += " of user " + escape(who.user)
	}
	subject = strings.ReplaceAll(subject, "{", `\x7b`) // A name must not pass for a placeholder.
	e := events.Event{Kind: events.KindClient, Node: t.cfg.NodeID, Key: fmt.Sprintf("client/%s/%t/%s", m.kind, c.found, subject)}
	if c.found {
		e.Severity = events.Warning
		e.Message = fmt.Sprintf("%s has the finding %s on %s: %s. %s", subject, m.kind, events.Witnesses, m.describe(c.evidence), m.remedy)
	} else {
		e.Message = fmt.Sprintf("%s no longer has the finding %s on %s.", subject, m.kind, events.Witnesses)
	}
	t.cfg.Events.Record(e)
}

// restate returns a node's finding with the evidence of the client's activity on all nodes. If that activity does not
// meet the condition, only the node's evidence explains the finding, which then says that it differs from the rates.
func restate(f *streamhousev1.ClientFinding, node string, all *activity) *streamhousev1.ClientFinding {
	detail := f.GetDetail() + ", as last measured on node " + node
	for i := range mistakes {
		if e, holds := mistakes[i].measure(all); holds && mistakes[i].kind == f.GetKind() {
			detail = mistakes[i].describe(e)
		}
	}
	return &streamhousev1.ClientFinding{Kind: f.GetKind(), SinceMs: f.GetSinceMs(), Detail: detail, Remedy: f.GetRemedy()}
}

// escape replaces quotes, backslashes and the characters that are not printable with Go's escape sequences.
func escape(s string) string {
	quoted := strconv.Quote(s)
	return quoted[1 : len(quoted)-1]
}
