package integration_test

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/integration/harness/samplelogs"
)

// groupName is the consumer group that most tests use.
const groupName = "workers"

// sampleLines returns the lines of the sample logs.
func sampleLines(t *testing.T) [][]byte {
	t.Helper()
	var out [][]byte
	for _, path := range samplelogs.Write(t) {
		b, err := os.ReadFile(path)
		require.NoError(t, err)
		out = append(out, bytes.Split(bytes.TrimSuffix(b, []byte("\n")), []byte("\n"))...)
	}
	return out
}

// feed produces the sample lines in a loop until it is stopped, and remembers the checksum of each record.
type feed struct {
	mu   sync.Mutex
	sums map[int32]map[int64]uint32 // by partition and offset
	errs []error
	stop func()
}

func startFeed(t *testing.T, c *harness.Cluster, topic string, perSecond int) *feed {
	t.Helper()
	f := &feed{sums: make(map[int32]map[int64]uint32)}
	p, err := client.NewProducer(c.Client(client.Config{}), client.ProducerConfig{Compression: client.CompressionSnappy})
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	input := sampleLines(t)
	var wg sync.WaitGroup
	wg.Go(func() {
		const perTick = 20
		tick := time.NewTicker(time.Second / time.Duration(perSecond/perTick))
		defer tick.Stop()
		for i := 0; ; i++ {
			if i%perTick == 0 {
				select {
				case <-tick.C:
				case <-ctx.Done():
					return
				}
			}
			value := input[i%len(input)]
			err := p.Produce(t.Context(), &client.Record{Topic: topic, Key: fmt.Append(nil, i), Value: value}, f.onResult) //nolint:contextcheck // stopping the feed must not cancel buffered records
			if err != nil {
				f.onResult(nil, err)
				return
			}
		}
	})
	f.stop = func() {
		cancel()
		wg.Wait()
		require.NoError(t, p.Close(t.Context()))
	}
	return f
}

func (f *feed) onResult(r *client.Record, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err != nil {
		f.errs = append(f.errs, err)
		return
	}
	if f.sums[r.Partition] == nil {
		f.sums[r.Partition] = make(map[int64]uint32)
	}
	f.sums[r.Partition][r.Offset] = harness.Sum(r.Value)
}

// countProcessed returns how often the consumers processed each record, by partition and offset. It also verifies the
// checksums.
func countProcessed(t *testing.T, consumers []*harness.Consumer, f *feed) map[int32]map[int64]int {
	t.Helper()
	counts := make(map[int32]map[int64]int)
	for _, c := range consumers {
		for _, e := range c.Events(t) {
			if e.Kind != harness.Processed {
				continue
			}
			if counts[e.Partition] == nil {
				counts[e.Partition] = make(map[int64]int)
			}
			for i, sum := range e.Sums {
				offset := e.Offset + int64(i)
				counts[e.Partition][offset]++
				require.Equal(t, f.sums[e.Partition][offset], sum, "%s: partition %d, offset %d differs from the produced record", c.Name, e.Partition, offset)
			}
		}
	}
	return counts
}

// requireAllProcessed checks that no record was skipped. It returns the number of records, and how many of them were
// processed more than once.
func requireAllProcessed(t *testing.T, consumers []*harness.Consumer, f *feed) (records, repeated int) {
	t.Helper()
	require.Empty(t, f.errs)
	counts := countProcessed(t, consumers, f)
	for p, sums := range f.sums {
		for offset := range sums {
			require.Positive(t, counts[p][offset], "partition %d, offset %d was skipped", p, offset)
			records++
			if counts[p][offset] > 1 {
				repeated++
			}
		}
	}
	return records, repeated
}

// ownership is a period in which a consumer owned a partition.
type ownership struct {
	owner    string
	from, to time.Time
}

// ownerships reconstructs the owners of each partition from the consumers' events. The argument interrupted maps the
// name of a consumer to the time at which it was killed or paused. The consumer's ownership ends at that time, although
// the coordinator might reassign its partitions only when its session expires.
func ownerships(t *testing.T, consumers []*harness.Consumer, interrupted map[string]time.Time) map[int32][]ownership {
	t.Helper()
	out := make(map[int32][]ownership)
	for _, c := range consumers {
		open := make(map[int32]time.Time)
		end := func(p int32, at time.Time) {
			if when, ok := interrupted[c.Name]; ok && when.After(open[p]) && when.Before(at) {
				at = when
			}
			out[p] = append(out[p], ownership{c.Name, open[p], at})
			delete(open, p)
		}
		for _, e := range c.Events(t) {
			for _, p := range e.Partitions {
				switch e.Kind {
				case harness.Assigned:
					require.NotContains(t, open, p, "%s was assigned partition %d twice", c.Name, p)
					open[p] = e.At
				case harness.Revoked, harness.Lost:
					require.Contains(t, open, p, "%s released partition %d, which it did not own", c.Name, p)
					end(p, e.At)
				}
			}
		}
		for p := range maps.Clone(open) {
			end(p, time.Now())
		}
	}
	return out
}

func requireOneOwner(t *testing.T, all map[int32][]ownership) (ownerChanges int) {
	t.Helper()
	for p, list := range all {
		slices.SortFunc(list, func(a, b ownership) int { return a.from.Compare(b.from) })
		for i := 1; i < len(list); i++ {
			ownerChanges++
			require.False(t, list[i].from.Before(list[i-1].to), "partition %d was owned by %s until %s, but by %s from %s",
				p, list[i-1].owner, list[i-1].to, list[i].owner, list[i].from)
		}
	}
	return ownerChanges
}

// waitForStableGroup waits until the group is stable with the given number of members.
func waitForStableGroup(t *testing.T, a *client.Admin, members int) client.Group {
	t.Helper()
	var g client.Group
	harness.Eventually(t, syncTimeout, fmt.Sprintf("the group is stable with %d members", members), func(ctx context.Context) error {
		var err error
		if g, err = a.DescribeGroup(ctx, groupName); err != nil {
			return err
		}
		if g.State != client.GroupStable || len(g.Members) != members {
			return fmt.Errorf("the group is %s with %d members", g.State, len(g.Members))
		}
		return nil
	})
	return g
}

func waitNoLag(t *testing.T, a *client.Admin) {
	t.Helper()
	harness.Eventually(t, syncTimeout, "the group has no lag", func(ctx context.Context) error {
		g, err := a.DescribeGroup(ctx, groupName)
		if err == nil && g.Lag() > 0 {
			err = fmt.Errorf("lag is %d", g.Lag())
		}
		return err
	})
}

func consumerSpec(c *harness.Cluster) harness.ConsumerSpec {
	return harness.ConsumerSpec{Addrs: c.Addrs(), Group: groupName, Topic: "logs", Session: 12 * time.Second, MaxPollRecords: 50, Work: 20 * time.Millisecond}
}

// When members join and leave gracefully, each record is processed exactly once.
func TestGroupWithoutFailures(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{Flags: fastUploadFlags(nil)})
	c.CreateTopic("logs", 12, nil)
	a := client.NewAdmin(c.Client(client.Config{}))
	f := startFeed(t, c, "logs", 1000)
	var all []*harness.Consumer
	join := func() {
		all = append(all, c.StartConsumer(fmt.Sprintf("consumer-%d", len(all)), consumerSpec(c)))
	}
	for range 4 {
		join()
	}
	waitForStableGroup(t, a, 4)
	for range 6 {
		join()
	}
	g := waitForStableGroup(t, a, 10)
	for _, m := range g.Members {
		require.Contains(t, []int{1, 2}, len(m.Assigned), "12 partitions over 10 members")
	}
	for _, leaver := range all[:7] {
		require.NoError(t, leaver.Terminate(syncTimeout))
	}
	waitForStableGroup(t, a, 3)
	f.stop()
	waitNoLag(t, a)
	for _, leaver := range all[7:] {
		require.NoError(t, leaver.Terminate(syncTimeout))
	}
	records, repeated := requireAllProcessed(t, all, f)
	require.Zero(t, repeated, "without failures, no record may be processed twice")
	ownerChanges := requireOneOwner(t, ownerships(t, all, nil))
	t.Logf("%d records, %d ownership changes", records, ownerChanges)
	g, err := a.DescribeGroup(t.Context(), groupName)
	require.NoError(t, err)
	require.Equal(t, client.GroupEmpty, g.State)
}

// Ten consumers share twelve partitions while members join, leave, are killed and are paused, and while coordinators
// fail. Every record is processed, and no partition ever has two owners.
func TestGroupUnderFailures(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{Flags: fastUploadFlags(nil), Network: true})
	c.CreateTopic("logs", 12, nil)
	a := client.NewAdmin(c.Client(client.Config{}))
	f := startFeed(t, c, "logs", 1000)
	var all []*harness.Consumer
	join := func() {
		all = append(all, c.StartConsumer(fmt.Sprintf("consumer-%d", len(all)), consumerSpec(c)))
	}
	for range 10 {
		join()
	}
	stable := waitForStableGroup(t, a, 10)
	stopWatch := watchOwners(t, a)
	interrupted := make(map[string]time.Time)
	for range harness.Repeat(5) {
		killCoordinator(t, c, a)
		waitForStableGroup(t, a, 10)
		isolateCoordinator(t, c, a)
		waitForStableGroup(t, a, 10)

		// The check of the owners allows for one interruption of each consumer.
		healthy := slices.DeleteFunc(slices.Clone(all), func(m *harness.Consumer) bool {
			return !m.Running() || !interrupted[m.Name].IsZero()
		})
		killed, paused, leaver := healthy[len(healthy)-1], healthy[len(healthy)-2], healthy[len(healthy)-3]
		interrupted[killed.Name], interrupted[paused.Name] = time.Now(), time.Now()
		killed.Kill()
		require.NoError(t, paused.Pause())
		require.NoError(t, leaver.Terminate(syncTimeout))
		join()
		killCoordinator(t, c, a)
		waitForStableGroup(t, a, 8)
		resumed := time.Now()
		require.NoError(t, paused.Resume())
		waitForStableGroup(t, a, 9)
		join()
		waitForStableGroup(t, a, 10)
		requirePrefetchDropped(t, paused, resumed)
	}
	requireFenced(t, c, stable)
	stopWatch()
	f.stop()
	waitNoLag(t, a)
	for _, m := range all {
		if m.Running() {
			require.NoError(t, m.Terminate(syncTimeout))
		}
	}
	records, repeated := requireAllProcessed(t, all, f)
	ownerChanges := requireOneOwner(t, ownerships(t, all, interrupted))
	t.Logf("%d records, %d of them more than once, %d ownership changes", records, repeated, ownerChanges)
}

// killCoordinator kills the group's coordinator, and restarts the node once another node has taken over.
func killCoordinator(t *testing.T, c *harness.Cluster, a *client.Admin) {
	t.Helper()
	g, err := a.DescribeGroup(t.Context(), groupName)
	require.NoError(t, err)
	n := c.Node(g.Coordinator)
	n.Kill()
	harness.Eventually(t, syncTimeout, "another node is the coordinator", func(ctx context.Context) error {
		now, err := a.DescribeGroup(ctx, groupName)
		if err == nil && now.Coordinator == n.ID {
			err = fmt.Errorf("the coordinator is still %s", n.ID)
		}
		return err
	})
	n.Start()
}

// isolateCoordinator partitions the group's coordinator from the other nodes until another node has taken over. Members
// can still reach the old coordinator, which must not give them an authoritative response.
func isolateCoordinator(t *testing.T, c *harness.Cluster, a *client.Admin) {
	t.Helper()
	g, err := a.DescribeGroup(t.Context(), groupName)
	require.NoError(t, err)
	n := c.Node(g.Coordinator)
	others := c.Others(n)
	c.Network.Isolate(n, others...)
	harness.Eventually(t, syncTimeout, "another node is the coordinator", func(ctx context.Context) error {
		now, err := others[0].DescribeGroup(ctx, &streamhousev1.DescribeGroupRequest{Group: groupName})
		if err == nil && now.GetCoordinator() == n.ID {
			err = fmt.Errorf("the coordinator is still %s", n.ID)
		}
		return err
	})
	c.Network.Heal()
}

// watchOwners polls the coordinator until stop is called, and checks that no partition is assigned to two members. A
// partition that is being revoked still counts as assigned.
func watchOwners(t *testing.T, a *client.Admin) (stop func()) {
	t.Helper()
	checks := 0
	end := repeatInBackground(t, 50*time.Millisecond, func(ctx context.Context) {
		g, err := a.DescribeGroup(ctx, groupName)
		if err != nil {
			return // the coordinator has just failed
		}
		checks++
		owner := make(map[client.TopicPartition]string)
		for _, m := range g.Members {
			for _, tp := range slices.Concat(m.Assigned, m.Revoking) {
				if other := owner[tp]; other != "" {
					t.Errorf("%s is assigned to both %s and %s", tp, other, m.ID)
				}
				owner[tp] = m.ID
			}
		}
	})
	return func() {
		end()
		require.Positive(t, checks)
		t.Logf("checked the owners %d times", checks)
	}
}

// requirePrefetchDropped checks that a consumer discards its prefetched records after a pause that outlasts its
// session. Once the consumer has resumed and called Poll, it must report its partitions as lost before it processes any
// record.
func requirePrefetchDropped(t *testing.T, c *harness.Consumer, resumed time.Time) {
	t.Helper()
	polled := false
	for _, e := range c.Events(t) {
		if e.At.Before(resumed) {
			continue
		}
		switch {
		case e.Kind == harness.PollStarted:
			polled = true
		case e.Kind == harness.Lost:
			return
		case e.Kind == harness.Processed && polled:
			t.Fatalf("%s processed partition %d, offset %d after its session had expired", c.Name, e.Partition, e.Offset)
		}
	}
	t.Fatalf("%s was never told that its session had expired", c.Name)
}

// requireFenced checks that commits with the member ids and epochs from an earlier state of the group are rejected.
// This applies both to members that have left and to members that now have a newer epoch.
func requireFenced(t *testing.T, c *harness.Cluster, earlier client.Group) {
	t.Helper()
	for _, m := range earlier.Members {
		for _, tp := range m.Assigned {
			_, err := c.Running()[0].CommitOffset(callContext(t), &streamhousev1.CommitOffsetRequest{
				Group: groupName, Topic: tp.Topic, MemberId: m.ID, MemberEpoch: m.Epoch,
				Offsets: []*streamhousev1.CommittedOffset{{Partition: tp.Partition, Offset: 0}},
			})
			require.Contains(t, []string{"UNKNOWN_MEMBER", "FENCED_MEMBER_EPOCH"}, harness.Reason(err))
		}
	}
}
