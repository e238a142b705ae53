package balancer

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/streamhouse/streamhouse/fsm"
)

// The rules that keep the balancer from reacting to noise. Ratios refer to the mean load of the nodes.
const (
	// A node is out of balance above overloadedRatio or below underloadedRatio. The lower limit lets a node that joins a
	// large cluster receive load, although its joining leaves every other node close to the mean.
	overloadedRatio  = 1.25
	underloadedRatio = 0.5
	// requiredChecks is the number of consecutive checks in which a node must be out of balance.
	requiredChecks = 3
	// tolerance is how close to the mean the balancer brings such a node.
	tolerance = 0.1
	// minGainRatio is by how much a step must reduce the load of the busier of its two nodes.
	minGainRatio = 0.05
	// maxSteps limits the steps of one check.
	maxSteps = 8
	// cooldownIntervals is how long a partition or a leader stays where it was moved: 30 minutes by default.
	cooldownIntervals = 6
	// minLoad is the load of the busiest node, in bytes per second, below which no imbalance is worth a move.
	minLoad = 256 << 10
)

// history is what the balancer remembers between checks. It is a value whose maps are copied on write. Losing it only
// delays the next step.
type history struct {
	// lastMove is the newest move of partitions. It and all earlier ones were closed at settledIndex of the metadata,
	// which this node had applied at settledAt.
	lastMove     uint64
	moving       bool
	settledIndex uint64
	settledAt    time.Time
	// terms holds the Raft term of each shard at the previous check.
	terms map[uint32]uint64
	// streaks counts the consecutive checks in which a node was overloaded (positive) or underloaded (negative). It
	// has separate entries for the nodes' write rates; see writeStreakKey.
	streaks map[string]int
	// transferredAt holds when the balancer last transferred the leadership of a shard.
	transferredAt map[uint32]time.Time
}

// withMoves returns the history after it has seen the moves of a view, whoever started them. Moves of slots do not
// count, because they leave the load where it is.
func (h history) withMoves(view *fsm.View, now time.Time) history {
	last, moving := h.lastMove, false
	for _, mv := range slices.Concat(view.ClosedMoves(), view.OpenMoves()) {
		if len(mv.Partitions) > 0 {
			last, moving = max(last, mv.ID), moving || mv.State == fsm.MoveOpen
		}
	}
	if moving || h.moving || last != h.lastMove {
		h.lastMove, h.moving, h.settledIndex, h.settledAt = last, moving, view.Index(), now
	}
	return h
}

// stale says why the reports may not describe the current placement of the partitions. It returns "" if they do. A plan
// that is based on older reports would move the same load again, and the next plan would move it back.
func (h history) stale(o *observation, minWindow time.Duration) string {
	if open := o.view.OpenMoves(); len(open) > 0 {
		return fmt.Sprintf("move %d to finish", open[0].ID)
	}
	for _, report := range o.nodes {
		if report.index < h.settledIndex || report.window < minWindow {
			return "a new measurement of the load"
		}
	}
	return ""
}

// leadersChanged reports whether there was an election since the previous check, or there was no previous check.
func (h history) leadersChanged(o *observation) bool {
	return !maps.EqualFunc(h.terms, o.groups, func(term uint64, g group) bool { return term == g.term })
}

const waitForLeaders = "the leaders to stay the same for one interval"

// check is one periodic decision. It returns the report, the actions that are due, and the history for the next check.
func check(o *observation, h history, interval time.Duration) (*Report, []action, history) {
	h = h.withMoves(o.view, o.now)
	r, leadersChanged := o.describe(), h.leadersChanged(o)
	p := newPlanner(o, r, h, interval)
	h.terms = make(map[uint32]uint64, len(o.groups))
	for number, g := range o.groups {
		h.terms[number] = g.term
	}
	if r.WaitingFor = o.obstacle(); r.WaitingFor != "" || o.view.Scaling().Balance == fsm.BalanceOff {
		h.streaks = nil
		return r, nil, h
	}
	if r.WaitingFor = h.stale(o, interval/2); r.WaitingFor == "" && leadersChanged {
		r.WaitingFor = waitForLeaders
	}
	if r.WaitingFor != "" {
		return r, nil, h // This check says nothing about the load, so it neither extends nor ends a streak.
	}
	h.streaks = p.extendStreaks(h.streaks)
	if o.view.Scaling().Balance != fsm.BalanceOn {
		return r, nil, h
	}
	actions := p.plan(h.streaks, requiredChecks)
	if len(actions) < maxSteps-1 {
		// The plan was not cut short, so what remains after it is noise until it has lasted for the required checks again.
		maps.DeleteFunc(h.streaks, func(_ string, streak int) bool { return abs(streak) >= requiredChecks })
	}
	transferredAt := make(map[uint32]time.Time)
	maps.Copy(transferredAt, h.transferredAt)
	for _, a := range actions {
		if a.Kind == StepLeader {
			transferredAt[a.FromShard] = o.now
		}
	}
	h.transferredAt = transferredAt
	return r, actions, h
}

// preview returns the report with the plan that the balancer would execute if the current load persisted.
func preview(o *observation, h history, interval time.Duration) *Report {
	h = h.withMoves(o.view, o.now)
	r := o.describe()
	p := newPlanner(o, r, h, interval)
	mode, stale := o.view.Scaling().Balance, h.stale(o, samplePeriod(interval)/2)
	if mode == fsm.BalanceOff {
		return r
	}
	checks := 0
	if o.missing() == "" && stale == "" {
		streaks := p.extendStreaks(h.streaks)
		for _, streak := range streaks {
			checks = max(checks, abs(streak)-1) // The current load was not seen by a check.
		}
		r.Plan = convert(p.plan(streaks, 1), func(a action) Step { return a.Step })
		r.PlannedImbalance = p.imbalance()
	}
	switch obstacle := o.obstacle(); {
	case obstacle != "":
		r.WaitingFor = obstacle
	case stale != "":
		r.WaitingFor = stale
	case len(r.Plan) == 0:
	case mode != fsm.BalanceOn:
		r.WaitingFor = "an operator to turn it on"
	case checks < requiredChecks:
		r.WaitingFor = fmt.Sprintf("the imbalance to persist (seen in %d of %d checks, which are %s apart)", checks, requiredChecks, interval)
	case h.leadersChanged(o):
		r.WaitingFor = waitForLeaders
	default:
		r.WaitingFor = "its next check"
	}
	return r
}

func abs(n int) int { return max(n, -n) }
