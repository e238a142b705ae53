package shard

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

const (
	// The delay doubles while the CPU usage is above saturatedUsage, and halves while it is below spareUsage.
	saturatedUsage, spareUsage = 0.85, 0.75
	// adjustInterval is the time between two changes of the delay. The kernel counts CPU time in steps of 10 ms.
	adjustInterval = 125 * time.Millisecond
	// delayLifetime is how long a delay stays in force without an adjustment, which only bulk writes cause.
	delayLifetime = time.Second
	// minCommitDelay is the resolution of the runtime's timers.
	minCommitDelay = time.Millisecond
)

// CommitDelay decides how long the shards of a node may hold back bulk writes in order to commit more of them at once.
//
// Most of a commit's CPU time does not depend on its size, because it goes to system calls and to waking threads on three
// nodes. While the CPUs are saturated, a request would spend the delay in a run queue anyway, so fewer commits cost it
// nothing. With CPU time to spare, a delay would only slow down the producers that wait for their responses. A delay
// that is too long leaves the CPUs idle, and so corrects itself.
//
// It is safe for concurrent use.
type CommitDelay struct {
	limit    time.Duration
	cpuUsage func() float64

	adjusting sync.Mutex
	last      atomic.Pointer[adjustment]
}

type adjustment struct {
	at    time.Time
	delay time.Duration
}

// NewCommitDelay returns a delay of at most limit. cpuUsage returns the fraction of the available CPU time that was used
// since its previous call, and is never called concurrently. reg may be nil.
func NewCommitDelay(limit time.Duration, cpuUsage func() float64, reg prometheus.Registerer) *CommitDelay {
	d := &CommitDelay{limit: limit, cpuUsage: cpuUsage}
	d.last.Store(new(adjustment))
	promauto.With(reg).NewGaugeFunc(prometheus.GaugeOpts{
		Name: "streamhouse_commit_delay_seconds", Help: "Longest time for which this node now holds back bulk writes because its CPUs are saturated, in seconds.",
	}, func() float64 { return d.Current().Seconds() })
	return d
}

// Current returns the longest time for which a write is now held back.
func (d *CommitDelay) Current() time.Duration {
	if last := d.last.Load(); time.Since(last.at) < delayLifetime {
		return last.delay
	}
	return 0
}

// untilNextCommit returns how long a bulk write that is ready now should wait, which is at most longest. All waits end at
// multiples of the delay on the wall clock. The shards of a node thus share their wake-ups, and so do nodes whose clocks
// are synchronized.
func (d *CommitDelay) untilNextCommit(longest time.Duration) time.Duration {
	if d.limit == 0 {
		return 0
	}
	d.adjust()
	now, delay := time.Now(), d.Current()
	for delay > longest {
		delay /= 2 // Halving keeps the instants that the other shards use.
	}
	return now.Truncate(delay).Add(delay).Sub(now)
}

// adjust runs on demand instead of on a ticker, so that it never wakes an idle node.
func (d *CommitDelay) adjust() {
	if !d.adjusting.TryLock() {
		return
	}
	defer d.adjusting.Unlock()
	last := d.last.Load()
	age, delay := time.Since(last.at), last.delay
	if age < adjustInterval {
		return
	}
	switch usage := d.cpuUsage(); {
	case age >= delayLifetime: // The usage says little about the present.
		delay = 0
	case usage > saturatedUsage:
		delay = min(max(2*delay, minCommitDelay), d.limit)
	case usage < spareUsage:
		delay = (delay / 2).Truncate(minCommitDelay)
	}
	d.last.Store(&adjustment{time.Now(), delay})
}
