package vitals

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/streamhouse/streamhouse/internal/fitness"
)

const (
	// loadTicks is the period that Busy describes.
	loadTicks = 5
	// maxThrottledShare keeps throttling below a whole Tick, which would mean that the process has not run at all.
	maxThrottledShare = 0.9
	// leastCPUShare is the used share of the CPUs below which the node's own work has not delayed it.
	leastCPUShare = 0.1
)

// ProcessUsage is what a process has used since it started, and what it may use.
type ProcessUsage struct {
	CPUTime time.Duration
	// Throttled is how long the container's CPU limit has stopped the process. It may jump if that limit changes.
	Throttled time.Duration
	// DiskReadBytes omits what the page cache has served.
	DiskReadBytes int64
	// CPUs is how many cores the process can use. CPULimit is the container's limit in cores, or 0 if there is none.
	CPUs, CPULimit float64
}

// reading holds the counters of a node at one time.
type reading struct {
	ProcessUsage

	at             time.Time
	sent, received [partyCount]int64
}

func (m *Monitor) read() reading {
	r := reading{ProcessUsage: m.cfg.Process(), at: time.Now()}
	for p := range partyCount {
		r.sent[p], r.received[p] = m.cfg.Traffic.sent[p].Load(), m.cfg.Traffic.received[p].Load()
	}
	return r
}

// load holds the rates between two readings. Those of bytes are for each second.
type load struct {
	usedCPUs, cpus, cpuLimit float64
	throttledShare           float64
	diskRead                 float64
	sent, received           flow
}

// flow holds the bytes for each second in one direction.
type flow [partyCount]float64

func (f flow) total() (sum float64) {
	for _, v := range f {
		sum += v
	}
	return sum
}

func (f flow) mainParty() string { return partyNames[slices.Index(f[:], slices.Max(f[:]))] }

func (r reading) loadSince(start reading) load {
	// The first tick of a node is short, and a few bytes in it must not look like a high rate.
	seconds := max(r.at.Sub(start.at), fitness.Tick).Seconds()
	l := load{
		usedCPUs: (r.CPUTime - start.CPUTime).Seconds() / seconds, cpus: r.CPUs, cpuLimit: r.CPULimit,
		diskRead: float64(r.DiskReadBytes-start.DiskReadBytes) / seconds,
	}
	if r.CPULimit == start.CPULimit {
		l.throttledShare = min(max(r.Throttled-start.Throttled, 0).Seconds()/seconds, maxThrottledShare)
	}
	for p := range partyCount {
		l.sent[p], l.received[p] = float64(r.sent[p]-start.sent[p])/seconds, float64(r.received[p]-start.received[p])/seconds
	}
	return l
}

// addReadingLocked stores a reading, and returns the figures of the time since the previous one.
func (m *Monitor) addReadingLocked(now reading) (f fitness.Figures) {
	previous := m.readings[len(m.readings)-1]
	m.readings = append(m.readings[max(len(m.readings)-loadTicks, 0):], now)
	l := now.loadSince(previous)
	m.metrics.throttled.Add(l.throttledShare * now.at.Sub(previous.at).Seconds())
	f[fitness.DiskKiB], f[fitness.SentKiB], f[fitness.ReceivedKiB] = kiB(l.diskRead), kiB(l.sent.total()), kiB(l.received.total())
	f.Observe(fitness.CPUTime, time.Duration(l.usedCPUs*float64(fitness.Tick)))
	f.Observe(fitness.Pause, time.Duration(l.throttledShare*float64(fitness.Tick)))
	return f
}

// kiB converts a rate to the unit of the signs that count bytes.
func kiB(bytesPerSecond float64) uint32 {
	return uint32(bytesPerSecond * fitness.Tick.Seconds() / 1024)
}

func (m *Monitor) recentLoad() load {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.readings[len(m.readings)-1].loadSince(m.readings[0])
}

// resources holds what work can saturate, with the fault that it then imitates.
var resources = []struct {
	name     string
	cause    fitness.Cause
	describe func(load) string
}{
	{"cpu", fitness.Starved, func(l load) string {
		if l.cpuLimit > 0 && l.throttledShare > 0 {
			return fmt.Sprintf("it reaches its container's CPU limit of %g cores, which stops it for %.0f%% of the time",
				l.cpuLimit, 100*l.throttledShare)
		}
		return fmt.Sprintf("its CPUs are saturated, and it uses %.1f of %g cores", l.usedCPUs, l.cpus)
	}},
	{"network", fitness.Network, func(l load) string { return "its network link is saturated while " + l.describeTraffic() }},
	{"disk", fitness.DiskSlow, func(l load) string {
		return fmt.Sprintf("its disk is saturated while it reads %s from it, and %s", formatRate(l.diskRead), l.describeTraffic())
	}},
	{"replication", fitness.CommitsSlow, func(l load) string { return "its commits are slow while " + l.describeTraffic() }},
}

func (l load) describeTraffic() string {
	if l.received.total() > l.sent.total() {
		return fmt.Sprintf("it receives %s, mostly from %s", formatRate(l.received.total()), l.received.mainParty())
	}
	return fmt.Sprintf("it sends %s, mostly to %s", formatRate(l.sent.total()), l.sent.mainParty())
}

func formatRate(bytesPerSecond float64) string {
	return fmt.Sprintf("%.1f MiB/s", bytesPerSecond/(1<<20))
}

// busy returns the causes of the resources that are saturated.
func (m *Monitor) busy(l load) fitness.Causes {
	return l.saturated(m.cfg.Gossip.Fitness(m.cfg.NodeID).Busy)
}

// idle returns the causes of the resources that have too little work to be saturated. The announced state outlasts the
// work by several ticks, so that no leadership moves while a queue drains.
func (l load) idle() (idle fitness.Causes) {
	if l.throttledShare == 0 && l.usedCPUs < l.cpus*leastCPUShare {
		idle |= fitness.Of(fitness.Starved)
	}
	if kiB(l.diskRead) < fitness.LeastLoad(fitness.DiskKiB) {
		idle |= fitness.Of(fitness.DiskSlow)
	}
	if kiB(l.sent.total()) < fitness.LeastLoad(fitness.SentKiB) && kiB(l.received.total()) < fitness.LeastLoad(fitness.ReceivedKiB) {
		idle |= fitness.Of(fitness.Network, fitness.CommitsSlow)
	}
	return idle
}

// saturated corrects the announced causes with the load that describes them.
func (l load) saturated(announced fitness.Causes) fitness.Causes {
	busy := announced &^ l.idle()
	if l.cpus > 0 && l.usedCPUs >= fitness.SaturatedCPUShare*l.cpus {
		return busy&^fitness.Of(fitness.CommitsSlow) | fitness.Of(fitness.Starved)
	}
	return busy
}

// Busy returns a clause that completes "n1 is busy: ", or "" if the node's work saturates nothing.
func (m *Monitor) Busy() string {
	l := m.recentLoad()
	return l.describe(m.busy(l))
}

func (l load) describe(busy fitness.Causes) string {
	var parts []string
	for _, r := range resources {
		if busy.Has(r.cause) {
			parts = append(parts, r.describe(l))
		}
	}
	return strings.Join(parts, "; ")
}
