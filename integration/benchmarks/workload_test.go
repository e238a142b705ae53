package benchmarks

import (
	"sync"
	"testing"
	"time"
)

// sustainedRounds is even, so that each of two systems runs first equally often.
const sustainedRounds = 4

// roundBytes returns the volume of one round of a sustained row.
func roundBytes() int64 { return fullOrShort(int64(*sustainedGB*1e9/sustainedRounds), 2<<20) }

// workload describes the writes of one round.
type workload struct {
	producers   int
	window      int // records in flight for each producer
	recordBytes int
	bytes       int64 // of all producers
}

func standardWorkload() workload { return workload{1, 5000, 1 << 10, roundBytes()} }

// start connects the producers. Each call of write writes the workload's bytes and waits for their acknowledgements.
func (l workload) start(b *testing.B, factory writerFactory) (write, stop func()) {
	b.Helper()
	writers := make([]*writer, l.producers)
	for i := range writers {
		writers[i] = factory(b, options{window: l.window, recordBytes: l.recordBytes})
	}
	each := func(f func(*writer)) {
		var wg sync.WaitGroup
		for _, w := range writers {
			wg.Go(func() { f(w) })
		}
		wg.Wait()
	}
	each(func(w *writer) { w.fill(l.window) })
	records := int((l.bytes-1)/int64(l.producers*l.recordBytes)) + 1
	write = func() { each(func(w *writer) { w.fill(records) }) }
	return write, func() { each(func(w *writer) { w.close() }) }
}

// writeRound measures a workload on a new topic, including the time to upload all of its records.
func (s *system) writeRound(b *testing.B, load workload) sample {
	b.Helper()
	topic, remove := s.newTopic(b)
	write, stop := load.start(b, s.writers(topic))
	var backlogTime time.Duration
	m := s.measure(b, load.bytes, func() {
		write()
		acknowledgedAt := time.Now()
		s.finishUploads(b, topic)
		backlogTime = time.Since(acknowledgedAt)
	})
	stop()
	remove()
	b.Logf("%s: %.1f MB/s; per GB %.1f s in the nodes (JIT %.1f), %.1f s in the client, %.0f page faults; %.1f s for the backlog",
		s.name, m[mbPerSecond], m[nodeCPU], m[compilerCPU], m[clientCPU], m[nodeFaults], backlogTime.Seconds())
	return m
}
