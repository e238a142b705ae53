package lag

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// workload models a producer and a consumer in steps of 100 ms, and samples them as a Monitor does.
type workload struct {
	// produce returns the records that are written in the step that ends at ms.
	produce func(ms int64) int64
	// consumePerStep is the consumer's capacity, and commitMs is its commit interval. It trails the producer by one step.
	consumePerStep, commitMs int64

	nowMs, end, position, committed, committedMs int64
	members                                      int
	ends                                         watermarks
	history                                      history
}

func steady(perSecond int64) func(int64) int64 { return func(int64) int64 { return perSecond / 10 } }

// run advances the workload, and returns the trend that a request would get in each second.
func (w *workload) run(seconds int64) (trends []Trend) {
	for range seconds * 10 {
		w.nowMs += 100
		w.position = min(w.position+w.consumePerStep, w.end)
		w.end += w.produce(w.nowMs)
		if w.nowMs%w.commitMs == 1700 && w.consumePerStep > 0 {
			w.committed, w.committedMs = w.position, w.nowMs
		}
		if w.nowMs%1000 != 0 {
			continue
		}
		s := sample{
			nowMs: w.nowMs, committed: w.committed, committedMs: w.committedMs, lag: w.end - w.committed, members: w.members, hadMembers: true,
			ends: slices.Clone(w.ends).add(w.nowMs, w.end),
		}
		h := w.history.clone()
		h.observe(s)
		trends = append(trends, h.trend(s))
		if w.nowMs%sampleInterval.Milliseconds() == 0 {
			w.ends, w.history = s.ends, h
		}
	}
	return trends
}

// outlooks returns the sequence of outlooks without repetitions.
func outlooks(trends []Trend) (all []Outlook) {
	for _, t := range trends {
		all = append(all, t.Outlook)
	}
	return slices.Compact(all)
}

func TestSteadyWorkloadHasOneOutlook(t *testing.T) {
	for _, commitMs := range []int64{5000, 5300, 7000, 30_000, 60_000} {
		for want, w := range map[Outlook]workload{
			CaughtUp:      {consumePerStep: 500},
			CatchingUp:    {consumePerStep: 150, end: 1_000_000},
			KeepingPace:   {consumePerStep: 100, end: 1_000_000},
			FallingBehind: {consumePerStep: 80, end: 1_000_000},
		} {
			t.Run(fmt.Sprint(want, commitMs), func(t *testing.T) {
				w.produce, w.commitMs, w.members = steady(1000), commitMs, 1
				require.Subset(t, []Outlook{Unknown, want}, outlooks(w.run(2*commitMs/1000+30)))
				trends := w.run(600)
				require.Equal(t, []Outlook{want}, outlooks(trends))
				consumeRate := 10 * w.consumePerStep
				if want == CaughtUp {
					consumeRate = 1000
				}
				for _, trend := range trends {
					require.InEpsilon(t, 1000, *trend.ProduceRate, 0.02)
					require.InEpsilon(t, consumeRate, *trend.ConsumeRate, 0.02)
				}
				if want == CatchingUp {
					require.InEpsilon(t, float64(w.end-w.position)/500, *trends[len(trends)-1].CatchUpSeconds, 0.02)
				}
			})
		}
	}
}

func TestHealthyConsumerOfUnevenProducerIsCaughtUp(t *testing.T) {
	for _, p := range []struct{ everyMs, records int64 }{{3100, 500}, {23_000, 1}, {47_000, 2000}, {400_000, 20}} {
		for _, commitMs := range []int64{5000, 30_000} {
			w := workload{consumePerStep: 1000, commitMs: commitMs, members: 1, produce: func(ms int64) int64 {
				if ms%p.everyMs == 0 {
					return p.records
				}
				return 0
			}}
			w.run(120)
			require.Equal(t, []Outlook{CaughtUp}, outlooks(w.run(2000)), "%+v, commits every %d ms", p, commitMs)
		}
	}
}

func TestBurstIsWorkedOff(t *testing.T) {
	w := workload{produce: steady(100), consumePerStep: 100, commitMs: 5000, members: 1}
	w.run(120)
	w.end += 100_000
	require.Equal(t, []Outlook{Unknown, CatchingUp, CaughtUp}, outlooks(w.run(180)))
}

func TestConsumerStops(t *testing.T) {
	w := workload{produce: steady(10), consumePerStep: 100, commitMs: 5000, members: 1}
	w.run(120)
	w.consumePerStep = 0
	require.NotContains(t, outlooks(w.run(20)), Stalled)
	trends := w.run(15)
	require.Equal(t, Trend{Outlook: Stalled, ProduceRate: new(10.0), ConsumeRate: new(0.0)}, trends[len(trends)-1])

	w.consumePerStep = 100
	w.run(20)
	w.consumePerStep, w.members = 0, 0
	require.Equal(t, []Outlook{Stalled}, outlooks(w.run(600)), "a group without members is stalled at once")

	w.consumePerStep, w.members = 3, 1
	require.Equal(t, []Outlook{Unknown, CatchingUp}, outlooks(w.run(60)))
}

func TestConsumerThatCommitsWithoutJoining(t *testing.T) {
	w := workload{produce: steady(100), consumePerStep: 20, commitMs: 5000, end: 100_000}
	w.run(30)
	require.Equal(t, []Outlook{CatchingUp}, outlooks(w.run(120)))
}

func TestTotal(t *testing.T) {
	caughtUp := Trend{Outlook: CaughtUp, ProduceRate: new(1.0), ConsumeRate: new(1.0)}
	soon := Trend{Outlook: CatchingUp, ProduceRate: new(2.0), ConsumeRate: new(4.0), CatchUpSeconds: new(10.0)}
	late := Trend{Outlook: CatchingUp, ProduceRate: new(3.0), ConsumeRate: new(5.0), CatchUpSeconds: new(90.0)}
	require.Equal(t, Trend{CatchingUp, new(6.0), new(10.0), new(90.0)}, Total([]Trend{soon, late, caughtUp}))
	require.Equal(t, Trend{Outlook: CatchingUp}, Total([]Trend{{Outlook: Unknown}, soon}))
	require.Equal(t, Trend{Outlook: Stalled}, Total([]Trend{soon, {Outlook: Stalled}}))
}
