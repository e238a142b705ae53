package fitness

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// model is a cluster of three assessors. Gossip takes one tick.
type model struct {
	now       time.Time
	assessors [3]*Assessor
	states    [3]State
	// cut holds the pairs of nodes that cannot reach each other, the lower number first.
	cut [][2]int
	// frozen, if positive, is a node that has crashed, but that gossip still lists.
	frozen  int
	started [3]time.Time
	// blamed holds every fault that a node has ever had.
	blamed [3]Causes
}

func newModel() *model {
	m := &model{now: time.Unix(1e9, 0)}
	for i := range m.assessors {
		m.assessors[i] = NewAssessor(500*time.Millisecond, nil)
	}
	m.run(historyTicks, healthy)
	return m
}

func healthy(int) Sample { return Sample{} }

func only(node int, s Sample) func(int) Sample {
	return func(i int) Sample {
		if i == node {
			return s
		}
		return Sample{}
	}
}

// run adds the symptoms to the measurements of healthy nodes for some ticks.
func (m *model) run(ticks int, symptoms func(node int) Sample) {
	for range ticks {
		m.now = m.now.Add(Tick)
		gossiped := m.states
		for i, a := range m.assessors {
			if i > 0 && i == m.frozen {
				continue
			}
			s := Sample{Figures: Figures{Pause: 1, DiskWrite: 3, BestLink: 1, WorstLink: 1, StoreProbe: 1, Commit: 5, DiskKiB: 300, LedKiB: 100}}
			s.Add(symptoms(i))
			var peers []Peer
			for j, state := range gossiped {
				cut := slices.Contains(m.cut, [2]int{min(i, j), max(i, j)})
				if cut {
					s.Figures[WorstLink] = 1000
				}
				if j != i {
					peers = append(peers, Peer{State: state, Unreachable: cut, Started: m.started[j]})
				}
			}
			m.states[i] = a.Assess(m.now, s, peers)
			m.blamed[i] |= m.states[i].Faults
		}
	}
}

// until returns how long the cluster has to be healthy before node 0 reaches a phase.
func (m *model) until(t *testing.T, phase Phase) time.Duration {
	t.Helper()
	start := m.now
	for m.states[0].Phase != phase {
		require.Less(t, m.now.Sub(start), time.Hour)
		m.run(1, healthy)
	}
	return m.now.Sub(start)
}

var symptomsOf = map[Cause]Sample{
	DiskStalled:      {DiskStalled: true, Figures: Figures{DiskWrite: 9000, Commit: 9000}},
	WritesRejected:   {RejectsWrites: true},
	Starved:          {DiskStalled: true, Figures: Figures{Pause: 2000, DiskWrite: 2700, BestLink: 1000, WorstLink: 1000}},
	Network:          {Figures: Figures{BestLink: 600, WorstLink: 600, Commit: 600}},
	DiskSlow:         {Figures: Figures{DiskWrite: 300, Commit: 300}},
	StoreUnavailable: {Figures: Figures{StoreProbe: 5000}},
	CommitsStalled:   {Figures: Figures{Commit: 9000}},
	CommitsSlow:      {Figures: Figures{Commit: 400}},
}

func TestSickNodeNamesItsRootCause(t *testing.T) {
	for cause, s := range symptomsOf {
		t.Run(cause.String(), func(t *testing.T) {
			m := newModel()
			require.Equal(t, State{Known: true}, m.states[0], "a healthy cluster announces no figures")
			m.run(6, only(0, s))
			if cause == StoreUnavailable {
				m.run(storeConfirmTicks, only(0, s))
			}
			require.Equal(t, Of(cause), m.states[0].Faults)
			m.run(100, only(0, s))
			require.Equal(t, [3]Causes{Of(cause)}, m.blamed)
			require.LessOrEqual(t, m.until(t, Waiting), 5*Tick)
			require.Equal(t, Of(cause), m.states[0].RecoversFrom)

			if cause != CommitsSlow {
				m.run(6+storeConfirmTicks, only(1, s))
				require.Equal(t, Of(cause), m.states[1].Faults, "the first node's history must not hide the next fault")
			}
		})
	}
}

// A shared fault starts and ends at different times on each node, and may flicker.
func TestSharedFaultBlamesNoNode(t *testing.T) {
	for cause, s := range symptomsOf {
		t.Run(cause.String(), func(t *testing.T) {
			m, random := newModel(), rand.New(rand.NewPCG(1, uint64(cause)))
			m.run(1, only(0, s))
			m.run(60, func(int) Sample { return s })
			m.run(1, only(1, s))
			m.run(10, healthy)
			for _, state := range m.states {
				require.True(t, state.Fit(), "%+v", state)
			}
			m.run(1200, func(int) Sample { return []Sample{s, {}, {}}[random.IntN(3)] })
			for _, blamed := range m.blamed {
				require.Empty(t, (blamed &^ Of(DiskStalled, WritesRejected)).List())
			}
		})
	}
}

func TestHiccupIsNoFault(t *testing.T) {
	m := newModel()
	m.run(1, only(0, Sample{Figures: Figures{Pause: 7000}}))
	m.run(2, only(0, Sample{Figures: Figures{DiskWrite: 900, Commit: 900, BestLink: 1000}}))
	m.run(20, healthy)
	require.Zero(t, m.blamed)
}

func TestLeaderIsNotBlamedForSlowFollowers(t *testing.T) {
	m := newModel()
	m.run(60, func(i int) Sample {
		return []Sample{symptomsOf[CommitsSlow], {Figures: Figures{DiskWrite: 400}}}[min(i, 1)]
	})
	require.Zero(t, m.blamed)
}

func TestBusiestNodeIsNotSick(t *testing.T) {
	m := newModel()
	m.run(60, only(0, Sample{Figures: Figures{Commit: 900, DiskWrite: 200, DiskKiB: 90_000, LedKiB: 90_000}}))
	require.Zero(t, m.blamed)
}

func TestDelayThatFollowsTheWorkMovesItOnce(t *testing.T) {
	m := newModel()
	m.run(8, only(0, symptomsOf[CommitsSlow]))
	m.run(3600, only(1, symptomsOf[CommitsSlow]))
	require.Equal(t, [3]Causes{Of(CommitsSlow)}, m.blamed)
}

func TestCutLinkHandicapsBothEnds(t *testing.T) {
	m := newModel()
	m.cut = [][2]int{{0, 1}}
	m.run(6, healthy)
	require.Equal(t, [3]Causes{Of(PeerUnreachable), Of(PeerUnreachable)}, m.blamed)
}

func TestCrashedPeerIsNoCutLink(t *testing.T) {
	m := newModel()
	m.run(5, func(int) Sample { return symptomsOf[DiskSlow] }) // The last announcement of the node says that its links are fine.
	m.frozen, m.cut = 2, [][2]int{{0, 2}, {1, 2}}
	m.run(60, healthy)
	require.Zero(t, m.blamed)
}

func TestWaitGrowsWithEachRelapse(t *testing.T) {
	m, lost := newModel(), only(0, Sample{LostLeadership: true})
	for relapses, want := range []time.Duration{15 * time.Second, time.Minute, 8 * time.Minute, 16 * time.Minute, 16 * time.Minute} {
		m.run(3, lost)
		require.Equal(t, State{Known: true, Phase: Waiting, RecoversFrom: Of(LostLeadership), Relapses: uint8(relapses)}, m.states[0])
		require.Equal(t, want, m.until(t, OnTrial))
	}
	require.Equal(t, trialLength, m.until(t, Trusted))
	m.run(int(forgetAfter/Tick), healthy)
	m.run(1, lost)
	require.Equal(t, waits[0], m.until(t, OnTrial))
}

// crash restarts some nodes after a crash, and returns their history with it.
func (m *model) crash(history []time.Time, nodes ...int) []time.Time {
	history = append(history, m.now)
	for _, i := range nodes {
		m.assessors[i], m.states[i], m.started[i] = NewAssessor(500*time.Millisecond, history), State{}, m.now
	}
	m.run(1, healthy)
	return history
}

func TestWaitGrowsWithEachCrash(t *testing.T) {
	m := newModel()
	history := m.crash(nil, 0)
	require.True(t, m.states[0].Fit(), "one crash does not predict another")
	for i, want := range []time.Duration{time.Minute, 8 * time.Minute, 16 * time.Minute, 16 * time.Minute, 16 * time.Minute} {
		history = m.crash(history, 0)
		require.Equal(t, State{Known: true, Phase: Waiting, RecoversFrom: Of(Crashed), Relapses: uint8(i + 1)}, m.states[0])
		require.Equal(t, want-Tick, m.until(t, OnTrial))
	}
	m.run(int(forgetAfter/Tick), healthy)
	m.crash(history, 0)
	require.True(t, m.states[0].Fit(), "old crashes are forgotten")
}

func TestCrashOfAllNodesIsNoRelapse(t *testing.T) {
	m := newModel()
	var history []time.Time
	for range 4 {
		history = m.crash(history, 0, 1, 2)
		m.run(10, healthy)
		require.True(t, m.states[0].Fit())
	}
	m.crash(history, 0)
	require.True(t, m.states[0].Fit(), "this is the node's first crash of its own")
}

func TestSharedLossIsNoRelapse(t *testing.T) {
	m := newModel()
	for range 4 {
		m.run(1, func(int) Sample { return Sample{LostLeadership: true} })
		require.Equal(t, waits[0], m.until(t, OnTrial))
		m.until(t, Trusted)
	}
}

func TestOnlyAComparableFaultKeepsAStalledLeader(t *testing.T) {
	for figures, want := range map[Figures]bool{{DiskWrite: 60_000}: true, {BestLink: 1000}: true, {DiskWrite: 1000}: false, {Commit: 60_000}: false} {
		m := newModel()
		m.run(3, only(0, Sample{Figures: figures}))
		require.True(t, m.states[0].SharesStall(StalledAfter))
		require.Equal(t, want, m.states[0].SharesStall(time.Minute), "%v", figures)
		require.False(t, m.states[1].SharesStall(StalledAfter))
	}
}

func TestCrashOfFollowersIsNoRelapse(t *testing.T) {
	m := newModel()
	for range 4 {
		m.run(1, only(0, Sample{LostLeadership: true}))
		m.started[2] = m.now
		require.Equal(t, waits[0], m.until(t, OnTrial))
	}
}

func TestOnlyOwnSymptomsProlongTheWait(t *testing.T) {
	m, paused := newModel(), Sample{Figures: Figures{Pause: 800}}
	m.run(1, only(0, Sample{LostLeadership: true}))
	for range 6 {
		m.run(1, only(0, paused))
		m.run(9, healthy)
		require.Equal(t, Waiting, m.states[0].Phase)
	}
	m.run(20, func(int) Sample { return paused })
	require.Equal(t, OnTrial, m.states[0].Phase)
}
