package fitness

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// overloads holds what a healthy node measures under work that saturates one of its resources.
var overloads = map[string]struct {
	Figures
	busy Cause
}{
	"consumers fill the link":       {Figures{SentKiB: 12_000, BestLink: 300, WorstLink: 300, Commit: 600}, Network},
	"uploads fill a narrow link":    {Figures{SentKiB: 1200, BestLink: 1000, WorstLink: 1000, Commit: 6000}, Network},
	"catching up fills the link":    {Figures{ReceivedKiB: 12_000, BestLink: 300, WorstLink: 300}, Network},
	"consumers crowd out commits":   {Figures{SentKiB: 12_000, Commit: 900}, CommitsSlow},
	"consumers exhaust the CPUs":    {Figures{CPUTime: 250, Pause: 750, DiskWrite: 900, BestLink: 300, Commit: 900}, Starved},
	"consumers pause the process":   {Figures{CPUTime: 1900, Pause: 1500, DiskWrite: 1500}, Starved},
	"consumers saturate the disk":   {Figures{DiskKiB: 120_000, DiskWrite: 300, Commit: 300}, DiskSlow},
	"producers saturate the leader": {Figures{LedKiB: 90_000, Commit: 5000}, CommitsSlow},
}

func TestLoadIsNoFault(t *testing.T) {
	for name, c := range overloads {
		t.Run(name, func(t *testing.T) {
			m := newModel()
			for node := range m.states { // The work moves on, as after a transfer by an operator.
				m.run(100, only(node, Sample{Figures: c.Figures}))
				require.Equal(t, Of(c.busy), m.states[node].Busy)
				m.run(1, only(node, Sample{Figures: c.Figures, LostLeadership: true}))
				require.True(t, m.states[node].Fit(), "%+v", m.states[node])
			}
			m.run(recentTicks, healthy)
			require.Zero(t, m.blamed)
			require.Equal(t, [3]State{{Known: true}, {Known: true}, {Known: true}}, m.states)
		})
	}
}

// The same delays are faults if the peers do as much work without them.
func TestLoadHidesNoFault(t *testing.T) {
	for name, c := range overloads {
		t.Run(name, func(t *testing.T) {
			m := newModel()
			var work Sample
			for sign, heavy := range heavyLoad {
				if heavy > 0 {
					work.Figures[sign] = c.Figures[sign]
				}
			}
			m.run(historyTicks, func(int) Sample { return work })
			m.run(7, func(node int) Sample { return []Sample{{Figures: c.Figures}, work, work}[node] })
			require.NotZero(t, m.states[0].Faults)
			require.Zero(t, m.states[0].Busy|m.blamed[1]|m.blamed[2])
		})
	}
}

// deviceFaults holds the work of a node whose peers are idle, and what it measures once its device has a fault.
var deviceFaults = map[string]struct {
	work, sick Figures
	cause      Cause
}{
	"the link adds a delay":      {Figures{SentKiB: 12_000}, Figures{SentKiB: 12_000, BestLink: 600, WorstLink: 600, Commit: 600}, Network},
	"the link becomes narrow":    {Figures{SentKiB: 12_000}, Figures{SentKiB: 1200, BestLink: 300, WorstLink: 300, Commit: 900}, Network},
	"the work varies a little":   {Figures{ReceivedKiB: 9000}, Figures{ReceivedKiB: 10_000, BestLink: 300, WorstLink: 300}, Network},
	"each fsync takes longer":    {Figures{DiskKiB: 50_000}, Figures{DiskKiB: 50_000, DiskWrite: 300, Commit: 300}, DiskSlow},
	"the disk carries much less": {Figures{DiskKiB: 50_000, LedKiB: 50_000}, Figures{DiskKiB: 8000, LedKiB: 8000, DiskWrite: 300}, DiskSlow},
}

func TestFaultOfTheNodeThatWorksMostIsNoLoad(t *testing.T) {
	for name, c := range deviceFaults {
		t.Run(name, func(t *testing.T) {
			m := newModel()
			m.run(historyTicks, only(0, Sample{Figures: c.work}))
			m.run(7, only(0, Sample{Figures: c.sick}))
			require.Equal(t, Of(c.cause), m.states[0].Faults)
			require.Zero(t, m.states[0].Busy)

			// The fault shows only under load, so the node recovers while another one has its work.
			m.run(2*historyTicks, only(1, Sample{Figures: c.work}))
			require.Equal(t, OnTrial, m.states[0].Phase)
			m.run(7, only(0, Sample{Figures: c.sick}))
			require.Equal(t, Of(c.cause), m.states[0].Faults)
			require.Equal(t, [3]Causes{Of(c.cause)}, m.blamed)
		})
	}
}

func TestEarlierWorkMakesNoLoadAFault(t *testing.T) {
	full := only(0, Sample{Figures: overloads["consumers fill the link"].Figures})
	sending := func(kiB, delay uint32) func(int) Sample {
		return only(0, Sample{Figures: Figures{SentKiB: kiB, BestLink: delay, WorstLink: delay}})
	}
	for name, before := range map[string]func(m *model){
		"less work":     func(m *model) { m.run(historyTicks, sending(9000, 1)) },
		"a short burst": func(m *model) { m.run(recentTicks, sending(12_000, 1)) },
		"long ago":      func(m *model) { m.run(historyTicks, sending(12_000, 1)); m.run(historyTicks, healthy) },
		"a short queue": func(m *model) { m.run(historyTicks, sending(12_000, 150)) },
		"a queue that comes and goes": func(m *model) {
			for range 10 {
				m.run(recentCount, full)
				m.run(recentTicks, sending(12_000, 1))
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := newModel()
			before(m)
			m.run(60, full)
			require.Zero(t, m.blamed)
			require.Equal(t, Of(Network), m.states[0].Busy)
		})
	}
}

// More consumers add a queue to a link that was already full, which looks like a fault.
func TestLoadThatResemblesAFaultMovesOnce(t *testing.T) {
	m, full := newModel(), Sample{Figures: overloads["consumers fill the link"].Figures}
	m.run(historyTicks, only(0, Sample{Figures: Figures{SentKiB: 12_000}}))
	m.run(8, only(0, full))
	m.run(600, only(1, full))
	m.run(600, only(0, full)) // An operator moves the work back.
	require.Equal(t, [3]Causes{Of(Network)}, m.blamed)
	require.Equal(t, Of(Network), m.states[0].Busy)
	require.True(t, m.states[0].Fit(), "%+v", m.states[0])
}

// As a cluster's traffic grows, one link is full first. Moving its leaders would fill the others too.
func TestFullLinkBesideNearlyFullOnesIsNoFault(t *testing.T) {
	for full := uint32(1000); full < 1_000_000; full += full / 7 {
		m := newModel()
		m.run(60, func(node int) Sample {
			if node > 0 {
				return Sample{Figures: Figures{SentKiB: full * 85 / 100}}
			}
			return Sample{Figures: Figures{SentKiB: full, BestLink: 300, WorstLink: 300, Commit: 600}}
		})
		require.Zero(t, m.blamed, "%d KiB/s", full)
	}
}

func TestOneKindOfLoadHidesNoFaultOfAnotherResource(t *testing.T) {
	m := newModel()
	m.run(7, only(0, Sample{Figures: Figures{SentKiB: 90_000, CPUTime: 900, DiskWrite: 300, Commit: 300}}))
	require.Equal(t, Of(DiskSlow), m.states[0].Faults)
}

// The third node sends as much without a delay, so the first one takes its full link for a fault.
func TestMistakenLoadMovesOnce(t *testing.T) {
	m, full := newModel(), Sample{Figures: overloads["consumers fill the link"].Figures}
	on := func(node int) func(int) Sample {
		return func(i int) Sample {
			if i == 2 {
				return Sample{Figures: Figures{SentKiB: 12_000}}
			}
			return only(node, full)(i)
		}
	}
	m.run(historyTicks, on(2))
	m.run(8, on(0))
	m.run(3600, on(1))
	require.Equal(t, [3]Causes{Of(Network)}, m.blamed)
	require.Equal(t, Of(Network), m.states[1].Busy)
}

func TestFullLinkIsNoCutLink(t *testing.T) {
	m := newModel()
	m.cut = [][2]int{{0, 1}}
	m.run(60, only(0, Sample{Figures: overloads["consumers fill the link"].Figures}))
	require.Zero(t, m.blamed)
}

func TestBusyNodeStillReportsAStall(t *testing.T) {
	m := newModel()
	m.run(8, only(0, Sample{Figures: Figures{SentKiB: 12_000, Commit: millis(busyStalledAfter)}}))
	require.Equal(t, Of(CommitsStalled), m.states[0].Faults)
}

func TestThrottlingIsNoSlowDisk(t *testing.T) {
	for pause, want := range map[uint32]Causes{90: 0, 180: 0, 900: Of(Starved)} {
		m, write := newModel(), min(pause, 180)+5
		m.run(60, func(node int) Sample {
			return []Sample{{Figures: Figures{CPUTime: 100, Pause: pause, DiskWrite: write}}, {Figures: Figures{CPUTime: 300}}}[min(node, 1)]
		})
		require.Equal(t, [3]Causes{want}, m.blamed, "throttled for %d ms", pause)
	}
}

func TestBusyPeerHidesNoFaultOfANodeWhoseWorkIsUnchanged(t *testing.T) {
	m, work := newModel(), Sample{Figures: Figures{DiskKiB: 50_000}}
	with := func(node int, f Figures) func(int) Sample {
		return func(i int) Sample {
			s := only(node, Sample{Figures: f})(i)
			s.Add(work)
			return s
		}
	}
	m.run(historyTicks, with(0, Figures{}))
	m.run(8, with(0, Figures{CPUTime: 1900, Pause: 210}))
	require.Equal(t, Of(Starved), m.states[0].Busy)
	m.run(7, with(1, Figures{DiskWrite: 300}))
	require.Equal(t, Of(DiskSlow), m.states[1].Faults)
}

func TestPauseAtASmallShareOfTheCPUsIsAFault(t *testing.T) {
	a, now := NewAssessor(500*time.Millisecond, nil), time.Unix(1e9, 0)
	idle := Peer{State: State{Known: true, Figures: Figures{Pause: 50, CPUTime: 20}}}
	var state State
	for range 7 {
		state = a.Assess(now, Sample{Figures: Figures{CPUTime: 300, Pause: 600}, CPUCapacity: 16_000}, []Peer{idle, idle})
	}
	require.Equal(t, Of(Starved), state.Faults)
}

func TestSlowCommitsAloneDoNotDelayAStepDown(t *testing.T) {
	require.Equal(t, StalledAfter, State{Busy: Of(CommitsSlow, DiskSlow)}.StallLimit())
}

func TestSaturatedCPUsAreNoSlowDisk(t *testing.T) {
	saturated := Sample{Figures: Figures{CPUTime: 1900, DiskWrite: 120}, CPUCapacity: 2000}
	m := newModel()
	m.run(60, only(0, saturated))
	require.Zero(t, m.blamed)
	require.Equal(t, Of(Starved), m.states[0].Busy)

	m, work := newModel(), Sample{Figures: Figures{CPUTime: 1900}, CPUCapacity: 2000}
	m.run(historyTicks, func(int) Sample { return work })
	m.run(7, func(node int) Sample { return []Sample{saturated, work, work}[node] })
	require.Equal(t, [3]Causes{Of(DiskSlow)}, m.blamed, "the peers use as much CPU time without that delay")
}
