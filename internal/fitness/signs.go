package fitness

import (
	"math/bits"
	"slices"
	"time"
)

// Sign is something that a node measures about itself. The values are part of the gossip format.
type Sign int

// The signs. Durations are in milliseconds, and each is the longest of its Tick.
const (
	// Pause is how late the process woke up from a sleep, or how long its container's CPU limit has stopped it.
	Pause Sign = iota
	// DiskWrite is the duration of a write to a Raft log.
	DiskWrite
	// BestLink and WorstLink are the round trips of an echo to the fastest and to the slowest peer.
	BestLink
	WorstLink
	// StoreProbe is 1 if a write and a read in the object store succeeded, and StoreTimeout if one of them failed.
	StoreProbe
	// Commit is the time from appending an entry as the leader until applying it.
	Commit
	// DiskKiB is the size of all entries that the node applied, plus what it read from the disk. LedKiB is the size of
	// the entries that it applied as the leader.
	DiskKiB
	LedKiB
	// FailedUploadKiB is the size of the smallest upload that keeps failing.
	FailedUploadKiB
	// SentKiB and ReceivedKiB are the traffic with clients, other nodes and the object store.
	SentKiB
	ReceivedKiB
	// CPUTime is the CPU time that the process used.
	CPUTime
	signCount
)

// Figures holds a value for each sign. Zero means that the sign was not measured.
type Figures [signCount]uint32

// Observe raises a sign to d, if d is longer.
func (f *Figures) Observe(s Sign, d time.Duration) { f[s] = max(f[s], millis(d), 1) }

func millis(d time.Duration) uint32 { return uint32(min(max(d, 0), time.Hour).Milliseconds()) }

const (
	// historyTicks is how long a node remembers its measurements.
	historyTicks = 30
	// A node is judged by its last recentCount measurements within recentTicks.
	recentCount = 5
	recentTicks = 10
	// currentTicks is how long a measurement describes the present.
	currentTicks = 3
)

// series holds the values of one sign, one for each tick and the newest first.
type series [historyTicks]uint32

func (s *series) add(v uint32) {
	copy(s[1:], s[:])
	s[0] = v
}

// highest returns the nth highest of the last count measurements within the given ticks, or 0 if there are too few.
func (s *series) highest(n, count, ticks int) uint32 {
	values := make([]uint32, 0, historyTicks)
	for _, v := range s[:ticks] {
		if v > 0 && len(values) < count {
			values = append(values, v)
		}
	}
	if len(values) < n {
		return 0
	}
	slices.Sort(values)
	return values[len(values)-n]
}

func (s *series) current() uint32 { return s.highest(1, 1, currentTicks) }

// typical returns the median of the recent measurements, and repeated the value that two of them have reached.
func (s *series) typical() uint32  { return s.highest(3, recentCount, recentTicks) }
func (s *series) repeated() uint32 { return s.highest(2, recentCount, recentTicks) }

// usual returns the median of the whole history.
func (s *series) usual() uint32 { return s.highest(historyTicks/2, historyTicks, historyTicks) }

// pessimistic returns the figure that the other nodes compare themselves with. It rises immediately and falls late, so
// that a shared fault is seen as shared even if it starts, ends or flickers at different times on each node.
func (s *series) pessimistic() uint32 {
	return max(s.current(), s.highest(2, recentTicks, recentTicks), s.highest(4, historyTicks, historyTicks))
}

// The significant bits of the figures that a node announces. Delays are compared with a wide margin. Loads are not, and
// a peer whose link is two thirds full must not seem to carry as much as a full one.
const delayBits, loadBits = 2, 4

// coarse rounds up to some significant bits, so that noise rarely changes what a node announces.
func coarse(v uint32, significant int) uint32 {
	step := uint32(1) << max(bits.Len32(v)-significant, 0)
	return (v + step - 1) / step * step
}
