package bench

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// Dial returns a new client for the cluster. The caller must close it.
type Dial func() (*client.Client, error)

// Load describes the workload of a benchmark.
type Load struct {
	Topic string
	// Records stops the benchmark after this many records. Zero means no limit.
	Records int64
	// Duration stops the benchmark after this long. Zero means no limit.
	Duration time.Duration
	// Timeout limits how long Consume waits for the next records. Zero means no limit.
	Timeout time.Duration
	// RecordBytes is the size of each record's value.
	RecordBytes int
	// Rate limits the records produced per second. Zero means no limit.
	Rate float64
	// Clients is the number of concurrent clients, each with its own connections.
	Clients int
	// Producer and FetchBytes configure the clients. Zero values select the client's defaults.
	Producer   client.ProducerConfig
	FetchBytes int
}

// withDeadline returns a context that expires after the load's duration, if the load has one.
func (l Load) withDeadline(ctx context.Context) (context.Context, context.CancelFunc) {
	if l.Duration <= 0 {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, l.Duration)
}

// textBytes is the size of the text from which values are copied.
const textBytes = 1 << 20

// sampleText returns deterministic text that compresses about as well as application logs.
func sampleText() []byte {
	words := []string{"INFO", "WARN", "request", "response", "user=", "order=", "status=200", "status=503", "took", "ms", "payment", "shipping", "GET", "POST", "/api/v1/"}
	random := rand.New(rand.NewPCG(1, 2)) //nolint:gosec // the text must be reproducible
	out := make([]byte, 0, textBytes+64)
	for len(out) < textBytes {
		out = append(out, words[random.IntN(len(words))]...)
		for range random.IntN(6) {
			out = append(out, byte('0'+random.IntN(10)))
		}
		out = append(out, ' ')
	}
	return out
}

// schedule assigns record numbers and send times to the producers.
type schedule struct {
	load  Load
	start time.Time
	next  atomic.Int64
}

// take waits until the next record is due, and returns its number and scheduled time. It returns false when the load is
// complete.
func (s *schedule) take(ctx context.Context) (number int64, due time.Time, ok bool) {
	number = s.next.Add(1) - 1
	if ctx.Err() != nil || (s.load.Records > 0 && number >= s.load.Records) {
		return 0, due, false
	}
	if s.load.Rate <= 0 {
		return number, time.Now(), true
	}
	// Latency is measured from the scheduled time, so that a stall shows up in every record that it delayed.
	due = s.start.Add(time.Duration(float64(number) / s.load.Rate * float64(time.Second)))
	if wait := time.Until(due); wait > 0 && pause.For(ctx, wait) != nil {
		return 0, due, false
	}
	return number, due, true
}

// runClients runs fn concurrently for the given number of clients, each with its own connections.
func runClients(ctx context.Context, dial Dial, clients int, fn func(context.Context, int, *client.Client) error) error {
	g, ctx := errgroup.WithContext(ctx)
	for i := range clients {
		g.Go(func() error {
			c, err := dial()
			if err != nil {
				return err
			}
			return errors.Join(fn(ctx, i, c), c.Close())
		})
	}
	return g.Wait()
}
