package raftlog

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/streamhouse/streamhouse/internal/histogram"
)

// Metrics holds the write metrics of a node's Raft logs. The metadata group has its own series, and all shards share
// one set of series.
type Metrics struct {
	Metadata *WriteMonitor
	Shards   *WriteMonitor
}

// NewMetrics registers the metrics; reg may be nil.
func NewMetrics(reg prometheus.Registerer) Metrics {
	f := promauto.With(reg)
	seconds := histogram.NewVec(reg, histogram.Opts{
		Name: "streamhouse_log_write_seconds", Help: "Duration of a write to a Raft log, including its fsync, in seconds.",
		Label: "group", Start: 0.000125, Count: 18,
	})
	written := f.NewCounterVec(prometheus.CounterOpts{
		Name: "streamhouse_log_written_bytes_total", Help: "Size of the entries written to Raft logs, in bytes.",
	}, []string{"group"})
	readBack := f.NewCounterVec(prometheus.CounterOpts{
		Name: "streamhouse_log_cache_missed_bytes_total", Help: "Size of the entries that were read whole from Raft log files because they were no longer in memory, in bytes.",
	}, []string{"group"})
	segments := f.NewCounterVec(prometheus.CounterOpts{
		Name: "streamhouse_log_segments_started_total", Help: "Number of WAL segments started for new entries, by whether the file is new or reused.",
	}, []string{"file"})
	writes := func(group string) *WriteMonitor {
		w := &WriteMonitor{
			seconds: seconds.With(group), written: written.WithLabelValues(group), readBack: readBack.WithLabelValues(group),
			newFiles: segments.WithLabelValues("new"), reusedFiles: segments.WithLabelValues("reused"), startTimes: make(map[uint64]time.Time),
		}
		f.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "streamhouse_log_write_oldest_seconds", Help: "Age of the oldest in-flight write to a Raft log, in seconds. It grows while a disk is stalled.",
			ConstLabels: prometheus.Labels{"group": group},
		}, func() float64 { return w.oldest(time.Now()).Seconds() })
		return w
	}
	return Metrics{Metadata: writes("metadata"), Shards: writes("shard")}
}

// WriteMonitor tracks the writes of one or more logs, and how much of them is read back. It is safe for concurrent use.
type WriteMonitor struct {
	seconds               prometheus.Observer
	written, readBack     prometheus.Counter
	newFiles, reusedFiles prometheus.Counter

	mu         sync.Mutex
	next       uint64               // guarded by mu
	startTimes map[uint64]time.Time // guarded by mu; start times of the in-flight writes
}

// begin records the start of a write and returns the id to pass to end. Call it before taking any lock, so that the age
// of the write includes the wait for the lock. It does nothing if w is nil.
func (w *WriteMonitor) begin() (id uint64) {
	if w == nil {
		return 0
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	id = w.next
	w.next++
	w.startTimes[id] = time.Now()
	return id
}

// end records that a write has finished.
func (w *WriteMonitor) end(id uint64) {
	if w == nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.startTimes, id)
}

// observe records the entries of a write, and the time that it spent on disk I/O.
func (w *WriteMonitor) observe(logs []*raft.Log, took time.Duration) {
	if w == nil {
		return
	}
	w.seconds.Observe(took.Seconds())
	for _, l := range logs {
		w.written.Add(float64(logBytes(l)))
	}
}

// countCacheMiss records that an entry had to be read from a file.
func (w *WriteMonitor) countCacheMiss(l *raft.Log) {
	if w != nil {
		w.readBack.Add(float64(logBytes(l)))
	}
}

// countSegment records the start of a WAL segment.
func (w *WriteMonitor) countSegment(reused bool) {
	switch {
	case w == nil:
	case reused:
		w.reusedFiles.Inc()
	default:
		w.newFiles.Inc()
	}
}

// oldest returns the age of the oldest in-flight write, or 0 if there is none.
func (w *WriteMonitor) oldest(now time.Time) time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	age := time.Duration(0)
	for _, start := range w.startTimes {
		age = max(age, now.Sub(start))
	}
	return age
}
