package benchmarks

import (
	"context"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// tailRoundDuration returns the length of a round at a fixed rate. By default, it is the interval of franz-go's commits
// and of the clients' long polls. Most shorter rounds would miss them, and so would the median.
func tailRoundDuration() time.Duration {
	if isSet("round-time") || testing.Short() {
		return roundDuration()
	}
	return 5 * time.Second
}

// isSet reports whether the command line has a flag.
func isSet(name string) (found bool) {
	flag.Visit(func(f *flag.Flag) { found = found || f.Name == name })
	return found
}

// tailOptions returns the options of a tail's writers. The window is so large that a stall does not delay the schedule.
func tailOptions(topic string, recordBytes int) options {
	return options{topic: topic, window: 100_000, recordBytes: recordBytes, timed: true, keyed: true, linger: 5 * time.Millisecond}
}

// tail is a topic that writers append to at a fixed rate, while each of its readers follows all partitions.
type tail struct {
	system  *system
	rate    float64 // records per second of all writers
	writers []*writer
	readers []*tailReader
}

// follow adds readers, and waits until each has read the given number of records that lie between it and the tail.
func (t *tail) follow(b *testing.B, backlog int, consumers ...consumer) {
	b.Helper()
	for _, c := range consumers {
		t.readers = append(t.readers, &tailReader{c, make(map[int32]int64)})
	}
	t.deliver(b, backlog, func(*writer) {})
}

func (t *tail) closeReaders() {
	for _, r := range t.readers {
		r.close()
	}
	t.readers = nil
}

// deliver calls write for each writer, and returns the latencies with which the readers receive the given number of
// records each.
func (t *tail) deliver(b *testing.B, records int, write func(*writer)) []float64 {
	b.Helper()
	ctx, cancel := context.WithTimeout(b.Context(), tailRoundDuration()+2*time.Minute)
	defer cancel()
	ms, errs := make([][]float64, len(t.readers)), make([]error, len(t.readers))
	var wg sync.WaitGroup
	for i, r := range t.readers {
		wg.Go(func() { ms[i], errs[i] = r.read(ctx, records) })
	}
	for _, w := range t.writers {
		wg.Go(func() { write(w) })
	}
	wg.Wait()
	require.NoError(b, errors.Join(errs...))
	return slices.Concat(ms...)
}

// round measures one round. The costs in its sample are for a billion records instead of a GB.
func (t *tail) round(b *testing.B) sample {
	b.Helper()
	rate := t.rate / float64(len(t.writers))
	each := max(int(rate*tailRoundDuration().Seconds()), 1)
	records := each * len(t.writers)
	quiesce(b)
	var ms []float64
	m := t.system.measure(b, int64(records), func() { ms = t.deliver(b, records, func(w *writer) { w.steady(each, rate) }) })
	if len(ms) > 0 {
		m[endToEndP99] = percentile(ms, 99)
	}
	return m
}

// percentOfCore converts a CPU figure of rounds with the given number of records per second.
func (s samples) percentOfCore(f figure, rate float64) []float64 { return s.scaled(f, 100*rate/1e9) }

// tailReader checks that a consumer receives consecutive offsets. With the number of records, that proves that it has
// received every record once.
type tailReader struct {
	consumer
	nextOffsets map[int32]int64
}

// read receives the given number of timed records, and returns the latency of each in milliseconds.
func (r *tailReader) read(ctx context.Context, records int) (ms []float64, err error) {
	for len(ms) < records && err == nil {
		pollErr := r.poll(ctx, func(partition int32, offset int64, value []byte) {
			if want, ok := r.nextOffsets[partition]; ok && offset != want {
				err = fmt.Errorf("partition %d delivered offset %d; expected %d", partition, offset, want)
			}
			r.nextOffsets[partition], ms = offset+1, append(ms, sinceDue(value))
		})
		err = errors.Join(err, pollErr)
	}
	if len(ms) != records {
		err = errors.Join(err, fmt.Errorf("a reader received %d records; expected %d", len(ms), records))
	}
	return ms, err
}

// listedOffsets is a consumer whose first poll delivers these offsets of one partition, and whose next poll times out.
type listedOffsets []int64

func (l *listedOffsets) poll(_ context.Context, f func(int32, int64, []byte)) error {
	if len(*l) == 0 {
		return context.DeadlineExceeded
	}
	for _, offset := range *l {
		f(0, offset, binary.BigEndian.AppendUint64(nil, uint64(time.Now().UnixNano())))
	}
	*l = nil
	return nil
}

func (*listedOffsets) close() {}

func TestTailReaderMustReceiveEveryRecordOnce(t *testing.T) {
	readThree := func(offsets listedOffsets) error {
		_, err := (&tailReader{&offsets, make(map[int32]int64)}).read(t.Context(), 3)
		return err
	}
	require.NoError(t, readThree(listedOffsets{4, 5, 6}))
	require.ErrorContains(t, readThree(listedOffsets{4, 5, 7}), "offset 7; expected 6")
	require.ErrorContains(t, readThree(listedOffsets{4, 5, 5}), "offset 5; expected 6")
	require.ErrorContains(t, readThree(listedOffsets{4, 5}), "received 2 records")
	require.ErrorContains(t, readThree(listedOffsets{4, 5, 6, 7}), "received 4 records")
}
