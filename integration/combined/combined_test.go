package combined_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/integration/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// Clients of three libraries write, transact and consume while faults overlap. None of them stalls, and the logs agree
// with what they were told, both before and after a recovery from the bucket, and on a standby that has mirrored them.
// Every copied input of an application has an output after its failover, and every job of a queue is accounted for.
// Topics that are deleted and restored at random keep their records. A consumer group that keeps changing its protocol
// never has two owners of a partition.
func TestCombinedFaults(t *testing.T) {
	s := readSettings(t)
	t.Logf("seed %d, faults %v for at least %v", s.seed, s.faults, s.duration)
	drivers := installDrivers(t)
	c := startCluster(t)
	c.startArchive()
	w, n := startWorkload(t, c, drivers), newNemesis(c, s)
	// This is a single message, so that the cause of a failure stays near the end of a stage's summary.
	defer func() { t.Logf("seed %d, faults:%s\n%s", s.seed, formatCounts(n.counts), formatTotals(w)) }()
	mirror, queue, deleted := startStandby(w), startJobs(c, s), startUndeletes(c, s)
	keeping, following := startApplication(c, "keeping", true), startApplication(c, "following", false)
	mixed := startMixedGroup(c, s)
	w.awaitProgress()
	c.awaitCompaction()

	for start := time.Now(); time.Since(start) < s.duration || len(n.missing()) > 0; {
		require.Less(t, time.Since(start), s.duration+3*timeout, "these faults never took effect: %v", n.missing())
		n.runRound(mixed.replaceThird)
		// The next fault would wake a stalled client, so it waits until all clients have caught up.
		healed := time.Now()
		w.awaitProgress()
		caughtUp := time.Now()
		require.NoError(t, mixed.AwaitBalance(t.Context()))
		n.logf("the clients have caught up after %v, and the mixed group after another %v",
			caughtUp.Sub(healed).Round(100*time.Millisecond), time.Since(caughtUp).Round(100*time.Millisecond))
	}
	require.NoError(t, mixed.Finish(t.Context()))
	queue.park()
	following.purgeAheadOfOutput()
	w.finish()
	c.awaitSealing()
	w.readLogs("test/log")
	n.logf("fail over to the standby")
	mirror.failOver()
	mirror.requireNoSkippedInput(requireValid(t, w.journal))

	keeping.failOver()
	following.failOver()
	deleted.finish()
	deleted.deleteBeforeRecovery()
	queue.backUp()

	w.writeToAllPartitions("test/open", true)
	n.logf("recover from the bucket")
	c.recoverFromBucket()
	deleted.requireRestored()
	w.readLogs("test/recovered")
	queue.requireAccounted()
	c.awaitUnsealing()
	compacted := requireValid(t, w.journal).compacted["test/recovered"]
	require.Positive(t, compacted, "records that compaction has removed")
	t.Logf("no violations; compaction has removed %d records", compacted)

	// The check must notice one missing record in a real history too.
	recovered := w.clients["test/recovered"]
	intact := recovered.read
	recovered.read = intact[:len(intact)-1]
	require.Len(t, check(w.journal).violations, 1)
	recovered.read = intact
}

type settings struct {
	seed     uint64
	duration time.Duration
	faults   []string
}

func readSettings(t *testing.T) settings {
	t.Helper()
	s := settings{seed: uint64(rand.Uint32()), duration: 45 * time.Second, faults: faultKinds}
	if harness.Nightly() {
		s.duration = 30 * time.Minute
	}
	var err error
	if v := os.Getenv("STREAMHOUSE_COMBINED_DURATION"); v != "" {
		s.duration, err = time.ParseDuration(v)
		require.NoError(t, err)
	}
	if v := os.Getenv("STREAMHOUSE_COMBINED_SEED"); v != "" {
		s.seed, err = strconv.ParseUint(v, 10, 64)
		require.NoError(t, err)
	}
	if v := os.Getenv("STREAMHOUSE_COMBINED_FAULTS"); v != "" {
		s.faults = strings.Split(v, ",")
		require.Subset(t, faultKinds, s.faults)
	}
	if deadline, ok := t.Deadline(); ok {
		require.Greater(t, time.Until(deadline), s.duration, "the -timeout of go test must exceed the duration")
	}
	return s
}

func requireValid(t *testing.T, j *journal) *checker {
	t.Helper()
	c := check(j)
	counts := make(map[string]int)
	for _, v := range c.violations {
		if counts[string(v.Kind)]++; counts[string(v.Kind)] <= 10 {
			t.Error(v)
		}
	}
	require.Empty(t, counts, "violations")
	return c
}

// loggedError matches the warnings and errors in the logs of librdkafka and of the Java client.
var loggedError = regexp.MustCompile(`(?m)^(?:%[0-5]\|.*?\| |\[.*?\] (?:WARN|ERROR) \S+ - )(.*)`)

// formatTotals lists the errors of all clients, including those that the libraries have retried, and the work they did.
func formatTotals(w *workload) string {
	w.readJournals()
	for library, p := range w.processes {
		for _, match := range loggedError.FindAllStringSubmatch(p.Log(), -1) {
			w.countError(library, match[1])
		}
	}

	outcomes := map[string]string{"begin": "abandoned", "committing": "with an unknown outcome", "committed": "committed", "aborted": "aborted"}
	totals, producers := make(map[string]int), make(map[string]bool)
	for name, c := range w.clients {
		library, _, _ := strings.Cut(name, "/")
		for _, txn := range c.transactions {
			totals[library+": transactions "+outcomes[txn.state]]++
		}
		for _, sent := range c.sent {
			if producer, _, _ := strings.Cut(sent.id, "#"); !producers[producer] {
				producers[producer] = true
				totals[library+": producers"]++
			}
			if sent.confirmed() {
				totals[library+": records acknowledged or committed"]++
			}
		}
		totals[library+": records read"] += len(c.read)
	}
	return fmt.Sprintf("client errors:%s\ntotals:%s", formatCounts(w.errors), formatCounts(totals))
}

func formatCounts(counts map[string]int) string {
	var text strings.Builder
	for _, name := range slices.Sorted(maps.Keys(counts)) {
		fmt.Fprintf(&text, "\n%8d  %s", counts[name], name)
	}
	return text.String()
}
