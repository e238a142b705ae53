package queue_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/integration/harness/install"
	"github.com/streamhouse/streamhouse/integration/harness/kafka"
	"github.com/streamhouse/streamhouse/internal/pause"
)

const librdkafkaVersion = "2.16.2"

// worker is a running consumer, as doc.go specifies.
type worker struct {
	t             *testing.T
	library, path string
	// stop kills a process with SIGKILL. A worker in the test's process stops gracefully.
	stop func()
}

var workersStarted atomic.Int64

func newWorker(t *testing.T, library string) *worker {
	t.Helper()
	return &worker{t: t, library: library, path: filepath.Join(t.ArtifactDir(), fmt.Sprintf("%s-%d.log", library, workersStarted.Add(1)))}
}

// startWorker starts a worker of the library java, spring, librdkafka or franz-go.
func (e *endpoint) startWorker(library, queue string) *worker {
	t := e.t
	w := newWorker(t, library)
	cmd := harness.Command{Name: library, Path: "java", LogPath: w.path}
	switch library {
	case "java":
		cmd.Args = append(compileJava(t, library, kafka.ClassPath(t)), "Worker")
	case "spring":
		cmd.Args = append(compileJava(t, library, kafka.ApplicationClassPath(t, library)), "Worker")
	case "librdkafka":
		python, packages := install.Pip(t, "confluent-kafka-"+librdkafkaVersion, "confluent-kafka=="+librdkafkaVersion)
		cmd.Path, cmd.Args, cmd.Env = python, []string{"testdata/worker.py"}, []string{"PYTHONPATH=" + packages}
	default:
		return w.run(func(ctx context.Context, out *log.Logger) error { return runFranzWorker(ctx, e.addrs, queue, out) })
	}
	cmd.Args = append(cmd.Args, strings.Join(e.addrs, ","), queue)
	w.stop = harness.Start(t, cmd).Kill
	return w
}

// run runs a worker in the test's process.
func (w *worker) run(f func(context.Context, *log.Logger) error) *worker {
	file, err := os.Create(w.path)
	require.NoError(w.t, err)
	ctx, cancel := context.WithCancel(w.t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		if err := errors.Join(f(ctx, log.New(file, "", 0)), file.Close()); err != nil {
			w.t.Errorf("the %s worker has failed: %v", w.library, err)
		}
	})
	w.stop = func() {
		cancel()
		running.Wait()
	}
	w.t.Cleanup(w.stop)
	return w
}

func runFranzWorker(ctx context.Context, addrs []string, queue string, out *log.Logger) error {
	var failed atomic.Bool
	cl, err := kgo.NewClient(kgo.SeedBrokers(addrs...), kgo.ShareGroup(queue), kgo.ConsumeTopics(queue),
		kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
			if !results.Ok() {
				failed.Store(true)
				out.Println("error", results.Error())
			}
		}))
	if err != nil {
		return err
	}
	defer cl.Close()
	for fetches := cl.PollFetches(ctx); ctx.Err() == nil; fetches = cl.PollFetches(ctx) {
		fetches.EachError(func(_ string, _ int32, err error) { out.Println("error", err) })
		var accepted []string
		for _, r := range fetches.Records() {
			out.Println("delivered", string(r.Key), r.DeliveryCount())
			switch actionOf(r.Value, int(r.DeliveryCount())) {
			case "release":
				r.Ack(kgo.AckRelease)
			case "reject":
				r.Ack(kgo.AckReject)
			default:
				r.Ack(kgo.AckAccept)
				accepted = append(accepted, string(r.Key))
			}
		}
		if cl.FlushAcks(ctx) == nil && !failed.Swap(false) {
			for _, key := range accepted {
				out.Println("confirmed", key)
			}
		}
	}
	return nil
}

func actionOf(value []byte, deliveryCount int) string {
	if deliveryCount > 1 {
		return "accept"
	}
	return string(value)
}

// startNativeWorker starts a client.Worker, whose handler takes the given time for each job.
func (c *cluster) startNativeWorker(queue string, jobTime time.Duration) *worker {
	cl := c.Client(client.Config{})
	return newWorker(c.t, "native").run(func(ctx context.Context, out *log.Logger) error {
		w, err := client.NewWorker(cl, client.WorkerConfig{Queue: queue, Concurrency: 32, OnOutcome: func(d client.Delivery, o client.Outcome) {
			if o.Err != nil {
				out.Println("error", string(d.Key), o.Err)
			} else if o.Action == client.SettleAccept {
				out.Println("confirmed", string(d.Key))
			}
		}})
		if err != nil {
			return err
		}
		return w.Run(ctx, func(ctx context.Context, d client.Delivery) error {
			out.Println("delivered", string(d.Key), d.DeliveryCount)
			switch actionOf(d.Value, d.DeliveryCount) {
			case "release":
				return errors.New("try again")
			case "reject":
				return client.Reject(nil)
			default:
				return pause.For(ctx, jobTime)
			}
		})
	})
}

// report is what workers have printed. Its maps are indexed by the keys of the jobs.
type report struct {
	deliveries int
	counts     map[int][]int
	confirmed  map[int]bool
	// returned lists the jobs that a worker got after it had the confirmation.
	returned []int
	errors   []string
}

func reportOf(workers ...*worker) report {
	r := report{counts: make(map[int][]int), confirmed: make(map[int]bool)}
	for _, w := range workers {
		text, err := os.ReadFile(w.path)
		require.NoError(w.t, err)
		number := func(field string) int {
			n, err := strconv.Atoi(field)
			require.NoError(w.t, err)
			return n
		}
		own := make(map[int]bool)
		for line := range strings.Lines(string(text)) {
			switch f := strings.Fields(line); {
			case len(f) < 2 || !strings.HasSuffix(line, "\n"):
			case f[0] == "delivered":
				key := number(f[1])
				r.deliveries++
				r.counts[key] = append(r.counts[key], number(f[2]))
				if own[key] {
					r.returned = append(r.returned, key)
				}
			case f[0] == "confirmed":
				key := number(f[1])
				own[key], r.confirmed[key] = true, true
			case f[0] == "error":
				r.errors = append(r.errors, w.library+": "+line)
			}
		}
	}
	return r
}

func (r report) firstMissing() (key int) {
	for len(r.counts[key]) > 0 {
		key++
	}
	return key
}

// awaitDelivered waits until the workers have got all jobs that were produced so far.
func (e *endpoint) awaitDelivered(queue string, workers ...*worker) time.Duration {
	e.t.Helper()
	jobs := e.produced(queue)
	return await(e.t, "the jobs of "+queue+" are delivered", func(context.Context) error {
		r := reportOf(workers...)
		if key := r.firstMissing(); key < len(jobs) {
			return fmt.Errorf("job %d of %d is missing; last errors: %q", key, len(jobs), r.errors[max(0, len(r.errors)-3):])
		}
		return nil
	})
}

// finish waits until all jobs are settled, and stops the workers.
func (e *endpoint) finish(queue string, workers ...*worker) report {
	e.t.Helper()
	e.awaitDelivered(queue, workers...)
	e.awaitDrained(queue)
	var stopping sync.WaitGroup
	for _, w := range workers {
		stopping.Go(w.stop)
	}
	stopping.Wait()
	return reportOf(workers...)
}

// requireExact checks that each job was delivered once, or twice if a worker released it, and that nothing has failed.
func (r report) requireExact(t *testing.T, jobs []string) {
	t.Helper()
	require.Empty(t, r.errors)
	require.Len(t, r.counts, len(jobs))
	for key, action := range jobs {
		want := []int{1}
		if action == "release" {
			want = []int{1, 2}
		}
		require.Equal(t, want, slices.Sorted(slices.Values(r.counts[key])), "the delivery counts of job %d", key)
	}
}
