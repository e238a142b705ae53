package combined_test

import (
	"bytes"
	"context"
	"fmt"
	"log"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/integration/harness/install"
	"github.com/streamhouse/streamhouse/integration/harness/kafka"
	"github.com/streamhouse/streamhouse/integration/simulation/history"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// The drivers in testdata have the same values.
const (
	eventsTopic, tableTopic, relayedTopic = "events", "table", "relayed"
	serversFile, stopFile                 = "servers", "stop"
	partitions                            = 3
)

const librdkafkaVersion = "2.16.2"

var (
	topicConfigs = map[string]map[string]string{
		eventsTopic:  nil,
		tableTopic:   {"cleanup.policy": "compact", "max.compaction.lag.ms": "2000"},
		relayedTopic: nil,
	}
	topics = slices.Sorted(maps.Keys(topicConfigs))

	roles = map[string]role{
		"writer":     {writes: true},
		"newcomer":   {writes: true},
		"transactor": {writes: true},
		"relay":      {relays: eventsTopic},
		"reader":     {reads: []string{eventsTopic, tableTopic}, rereads: true},
		"worker":     {reads: []string{eventsTopic, tableTopic}, queued: true},
	}
)

func isCompacted(topic string) bool { return topicConfigs[topic]["cleanup.policy"] == "compact" }

func groupOf(client string) string { return strings.ReplaceAll(client, "/", "-") }

// installDrivers returns the commands of the drivers that run in their own processes.
func installDrivers(t *testing.T) []harness.Command {
	t.Helper()
	sources, err := filepath.Abs("testdata")
	require.NoError(t, err)
	python, packages := install.Pip(t, "confluent-kafka-"+librdkafkaVersion, "confluent-kafka=="+librdkafkaVersion)
	java := install.Java(t, kafka.Version(), filepath.Join(sources, "Driver.java"))
	return []harness.Command{
		{Name: "librdkafka", Path: python, Args: []string{filepath.Join(sources, "driver.py")}, Env: []string{"PYTHONPATH=" + packages}},
		{Name: "java", Path: java[0], Args: java[1:]},
	}
}

// workload runs the clients and follows their journals. Only the test's goroutine uses it.
type workload struct {
	*journal
	t       *testing.T
	cluster *cluster
	// unparsed holds the incomplete last line of each journal file.
	unparsed     map[*os.File]*bytes.Buffer
	processes    map[string]*harness.Process
	franzJournal *log.Logger
	stopFranz    func()
}

func startWorkload(t *testing.T, c *cluster, drivers []harness.Command) *workload {
	t.Helper()
	w := &workload{journal: newJournal(), t: t, cluster: c, unparsed: make(map[*os.File]*bytes.Buffer), processes: make(map[string]*harness.Process)}
	for _, topic := range topics {
		c.CreateTopic(topic, partitions, topicConfigs[topic])
	}
	w.createQueue("franz")
	w.createQueue("native")
	for _, d := range drivers {
		w.createQueue(d.Name)
		for name, r := range roles {
			w.addClient(d.Name+"/"+name, r)
		}
		w.unparsed[w.openJournal(d.Name)] = new(bytes.Buffer)
		d.Args, d.LogPath = append(d.Args, c.dir), filepath.Join(c.dir, d.Name+".log")
		w.processes[d.Name] = harness.Start(t, d)
	}

	w.unparsed[w.openJournal("franz")] = new(bytes.Buffer)
	w.franzJournal = log.New(w.openJournal("franz"), "", 0)
	ctx, cancel := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	w.stopFranz = func() {
		cancel()
		clients.Wait()
	}
	t.Cleanup(w.stopFranz)
	for name, r := range roles {
		client := w.newFranzClient("franz/"+name, r)
		clients.Go(func() { client.run(ctx, franzRoles[name]) })
	}
	native, work := w.newFranzClient("native/worker", roles["worker"]), nativeWorker(c.Cluster)
	clients.Go(func() { native.run(ctx, work) })
	return w
}

func (w *workload) openJournal(library string) *os.File {
	f, err := os.OpenFile(filepath.Join(w.cluster.dir, library+".journal"), os.O_CREATE|os.O_RDWR|os.O_APPEND, 0o600)
	require.NoError(w.t, err)
	w.t.Cleanup(func() { _ = f.Close() })
	return f
}

func (w *workload) newFranzClient(name string, r role) *franzClient {
	w.addClient(name, r)
	return &franzClient{name: name, dir: w.cluster.dir, journal: w.franzJournal}
}

// readJournals adds the new events of all drivers.
func (w *workload) readJournals() {
	for f, buf := range w.unparsed {
		_, err := buf.ReadFrom(f)
		require.NoError(w.t, err)
		for line := range bytes.Lines(buf.Next(bytes.LastIndexByte(buf.Bytes(), '\n') + 1)) {
			require.NoError(w.t, w.add(string(line)), "%s", line)
		}
	}
}

// await waits until the journal meets a condition. If the clients stall, it makes the drivers log their stacks.
func (w *workload) await(condition func(context.Context) error) {
	err := w.cluster.poll(func(ctx context.Context) error {
		for name, p := range w.processes {
			require.True(w.t, p.Running(), "the %s driver has exited", name)
		}
		w.readJournals()
		return condition(ctx)
	})
	if err != nil {
		for _, p := range w.processes {
			require.NoError(w.t, p.Signal(syscall.SIGQUIT))
		}
		require.NoError(w.t, pause.For(w.t.Context(), time.Second))
		// The logs at the end of a test lack the stacks, because the drivers report errors while the cluster stops.
		for name, p := range w.processes {
			w.t.Logf("the log of the %s driver ends with:\n%s", name, p.LogTail())
		}
		w.t.Fatalf("STALLED for %v without a fault: %v", timeout, err)
	}
}

// awaitProgress waits until every client has passed the current end of the journal.
func (w *workload) awaitProgress() {
	w.readJournals()
	m := w.mark()
	w.await(func(ctx context.Context) error {
		for name, c := range w.clients {
			if c.queued {
				if err := w.updateQueuePositions(ctx, c); err != nil {
					return err
				}
			}
			if c.relays == "" {
				continue
			}
			// A relay does not know its position after a commit with an unknown outcome.
			offsets, err := w.cluster.admin.CommittedOffsets(ctx, groupOf(name), c.relays)
			if err != nil {
				return fmt.Errorf("get the offsets of %s: %w", name, err)
			}
			for number, committed := range offsets {
				c.positions[history.Partition{Topic: c.relays, Number: number}] = committed.Offset
			}
		}
		return w.checkProgress(m)
	})
}

// finish stops the producers, waits until the consumers have reached the end, and then stops them too.
func (w *workload) finish() {
	require.NoError(w.t, os.WriteFile(filepath.Join(w.cluster.dir, stopFile), nil, 0o600))
	w.await(func(context.Context) error {
		for name, c := range w.clients {
			if c.writes && !c.done {
				return fmt.Errorf("%s has not finished", name)
			}
		}
		return nil
	})
	// A consumer gets these records only after all earlier transactions have ended.
	w.writeToAllPartitions("test/last", false)
	w.awaitProgress()
	w.stopFranz()
	for _, p := range w.processes {
		p.Kill()
	}
}

// writeToAllPartitions writes one record to each partition, optionally in a transaction that it leaves open.
func (w *workload) writeToAllPartitions(name string, inTransaction bool) {
	ctx, cancel := context.WithTimeout(w.t.Context(), timeout)
	defer cancel()
	c := w.newFranzClient(name, role{})
	var opts []kgo.Opt
	if inTransaction {
		opts = []kgo.Opt{kgo.TransactionalID(name), kgo.TransactionTimeout(time.Hour)}
	}
	require.NoError(w.t, c.withProducer(ctx, func(p *franzProducer) error {
		if inTransaction {
			require.NoError(w.t, p.BeginTransaction())
			c.report("begin")
		}
		for _, topic := range topics {
			for partition := range partitions {
				c.send(ctx, p, topic, partition, "last", name)
			}
		}
		require.True(w.t, p.wait(), "a write of %s has failed", name)
		return nil
	}, opts...))
}

// readLogs reads all committed records as a new client. It finds the end of each partition by writing a record that is
// not part of the history, so it also fails if a partition rejects writes or a transaction stays open.
func (w *workload) readLogs(name string) { w.readLogsOf(w.cluster.dir, name) }

// readLogsOf is like readLogs for the cluster whose servers file is in dir.
func (w *workload) readLogsOf(dir, name string) {
	const endKey = "end"
	ctx, cancel := context.WithTimeout(w.t.Context(), timeout)
	defer cancel()
	c := w.newFranzClient(name, role{reads: topics})
	c.dir = dir
	cl, err := kgo.NewClient(c.options(kgo.ConsumeTopics(topics...), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.MetadataMinAge(interval), kgo.FetchMaxWait(interval))...)
	require.NoError(w.t, err)
	defer closeWith(ctx, cl)()
	unfinished := make(map[history.Partition]bool)
	for _, topic := range topics {
		for number := range int32(partitions) {
			unfinished[history.Partition{Topic: topic, Number: number}] = true
			require.NoError(w.t, cl.ProduceSync(ctx, &kgo.Record{Topic: topic, Partition: number, Key: []byte(endKey), Value: []byte(name)}).FirstErr())
		}
	}
	for len(unfinished) > 0 {
		require.NoError(w.t, ctx.Err(), "%s has not reached the end of %v", name, unfinished)
		for _, r := range c.poll(ctx, cl) {
			if string(r.Key) != endKey {
				c.reportRead(r)
			} else if string(r.Value) == name {
				delete(unfinished, history.Partition{Topic: r.Topic, Number: r.Partition})
			}
		}
	}
	w.readJournals()
}
