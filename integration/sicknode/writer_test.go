package sicknode

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// delayedAfter is the latency above which a write counts as a part of an outage. It affects only the reported times.
const delayedAfter = 2 * time.Second

// writer sends records at a fixed rate to every partition of the topic that has its name. It leaves retries to its client.
type writer struct {
	name       string
	idempotent bool
	stop       func()

	mu     sync.Mutex
	writes []write // guarded by mu; in the order of sending
}

type write struct {
	partition      int32
	number, offset int64
	sent, done     time.Time
	err            error
}

func (c *cluster) startWriter(name string, idempotent bool, send sendFunc) {
	c.createTopic(name, nil)
	w := &writer{name: name, idempotent: idempotent}
	c.writers = append(c.writers, w)
	w.stop = c.background(func(ctx context.Context) {
		for number := int64(0); wait(ctx, c.writeInterval); number++ {
			for partition := range int32(partitions) {
				w.send(send, write{partition: partition, number: number, sent: time.Now()})
			}
		}
	})
}

func (w *writer) send(send sendFunc, next write) {
	w.mu.Lock()
	i := len(w.writes)
	w.writes = append(w.writes, next)
	w.mu.Unlock()
	// The key makes the record larger than a packet, even if the client compresses it.
	send(next.partition, randomText(2<<10), w.value(next), func(offset int64, err error) {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.writes[i].offset, w.writes[i].done, w.writes[i].err = offset, time.Now(), err
	})
}

func randomText(size int) []byte {
	b := make([]byte, base64.RawStdEncoding.DecodedLen(size))
	_, _ = rand.Read(b) // It never fails.
	return base64.RawStdEncoding.AppendEncode(nil, b)
}

func (w *writer) value(of write) []byte { return harness.Value(w.name, of.partition, of.number, 0) }

func (w *writer) history() []write {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.writes)
}

// waitAcked waits until every partition has acknowledged the records that were sent before t, and the given number of
// later ones.
func (w *writer) waitAcked(tb testing.TB, t time.Time, later int) {
	tb.Helper()
	harness.Eventually(tb, timeout, "all partitions accept the writes of "+w.name, func(context.Context) error {
		var acked [partitions]int
		for _, r := range w.history() {
			require.NoError(tb, r.err, "%s failed to write to partition %d", w.name, r.partition)
			switch {
			case r.sent.Before(t) && r.done.IsZero():
				return fmt.Errorf("partition %d has not acknowledged the record of %s", r.partition, r.sent.Format(time.TimeOnly))
			case r.sent.After(t) && !r.done.IsZero():
				acked[r.partition]++
			}
		}
		if slices.Min(acked[:]) < later {
			return fmt.Errorf("the partitions have acknowledged %v new records; expected %d each", acked, later)
		}
		return nil
	})
}

// recovery returns how long after t the last delayed write was acknowledged, or 0 if none was delayed.
func (w *writer) recovery(t time.Time) (took time.Duration) {
	for _, r := range w.history() {
		if r.done.IsZero() {
			r.done = time.Now()
		}
		if r.done.Sub(r.sent) > delayedAfter {
			took = max(took, r.done.Sub(t))
		}
	}
	return took
}

// verify checks that a node serves every record at the offset that was acknowledged. A client that is not idempotent may
// also have stored copies of it. All writes must be acknowledged.
func (w *writer) verify(tb testing.TB, n *harness.Node) {
	tb.Helper()
	if w.idempotent {
		ledger := harness.NewLedger(w.name)
		for _, r := range w.history() {
			ledger.Ack(r.partition, w.name, r.number, 1, r.offset)
		}
		ledger.Verify(tb, n)
		return
	}
	ends, err := n.HighWatermarks(tb.Context(), w.name)
	require.NoError(tb, err)
	var stored [partitions]map[int64]string
	for partition, end := range ends {
		stored[partition] = make(map[int64]string)
		require.NoError(tb, n.ReadBack(tb.Context(), w.name, partition, end, func(r *streamhousev1.ConsumedRecord) error {
			stored[partition][r.GetOffset()] = string(r.GetValue())
			return nil
		}))
	}
	for _, r := range w.history() {
		require.Equal(tb, string(w.value(r)), stored[r.partition][r.offset], "LOST: offset %d of %s/%d on %s", r.offset, w.name, r.partition, n.ID)
	}
}
