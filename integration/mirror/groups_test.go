//go:build nightly

package mirror_test

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/integration/harness/kafka"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// groupMirror is the mirror "old" of all groups, and of a topic with one partition and 100 records.
type groupMirror struct {
	*target
	source *side
}

const groupTopic = "consumed"

func mirrorGroups(source *side, c *target) groupMirror {
	source.createTopic(groupTopic, 1)
	source.write(groupTopic, 0, 100)
	c.createMirror("old", source, "--topics", groupTopic, "--groups", ".*")
	c.awaitCopied("old", source, groupTopic)
	return groupMirror{c, source}
}

func (m groupMirror) awaitOffset(group string, offset int64) {
	m.t.Helper()
	eventually(m.t, "copy the offset of "+group, func() error {
		if got := m.committed(group, groupTopic)[0]; got != offset {
			return fmt.Errorf("got offset %d; expected %d", got, offset)
		}
		return nil
	})
}

// awaitGroup waits until a group has a state, and its message or notice contains a text.
func (m groupMirror) awaitGroup(name, state, text string) (found *streamhousev1.MirrorGroup) {
	m.t.Helper()
	m.awaitStatus("old", name+" is "+state, func(status *streamhousev1.GetMirrorResponse) error {
		noticed := slices.ContainsFunc(status.GetNotices(), func(n *streamhousev1.MirrorNotice) bool {
			return n.GetName() == name && strings.Contains(n.GetMessage(), text)
		})
		for _, found = range status.GetGroups() {
			if found.GetName() == name && found.GetState() == state && (noticed || strings.Contains(found.GetMessage(), text)) {
				return nil
			}
		}
		return fmt.Errorf("the groups are %v, and the notices %v", status.GetGroups(), status.GetNotices())
	})
	return found
}

func (s *side) joinGroup(group string, opts ...kgo.Opt) *kgo.Client {
	return s.newClient(append(opts, kgo.ConsumerGroup(group), kgo.ConsumeTopics(groupTopic), kgo.DisableAutoCommit())...)
}

// consumeNext reads and commits one record, which must have the given offset.
func consumeNext(t *testing.T, member *kgo.Client, offset int64) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	fetches := member.PollRecords(ctx, 1)
	for errors.Is(fetches.Err(), kerr.CoordinatorLoadInProgress) { // With KIP-848, franz-go reports a long wait, and continues.
		fetches = member.PollRecords(ctx, 1)
	}
	require.NoError(t, fetches.Err())
	require.Equal(t, offset, fetches.Records()[0].Offset)
	require.NoError(t, member.CommitRecords(ctx, fetches.Records()...))
}

// checkRollingRestart moves a group for each protocol, which is named after it.
func (m groupMirror) checkRollingRestart(protocols ...string) {
	t, opts := m.t, map[string][]kgo.Opt{"consumer": {kgo.ServerSideBalancer()}}
	old, moved := make(map[string]*kgo.Client), make(map[string]*kgo.Client)
	for _, name := range protocols {
		old[name] = m.source.joinGroup(name, opts[name]...)
		consumeNext(t, old[name], 0)
		moved[name] = m.joinGroup(name, opts[name]...)
	}
	for _, name := range protocols {
		require.EqualValues(t, 1, m.awaitGroup(name, "waiting", "still has members").GetSourceMembers())
		m.awaitOffset(name, 1)
	}
	require.InDelta(t, len(protocols), m.MustSum("streamhouse_mirror_groups_waiting", nil), 0)
	require.NoError(t, pause.For(t.Context(), 20*time.Second)) // The restart outlasts the client's retries of one request.
	for _, name := range protocols {
		consumeNext(t, old[name], 1)
		old[name].Close()
		consumeNext(t, moved[name], 2)
		m.source.commit(name, groupTopic, 50)
	}
	for _, name := range protocols {
		m.awaitGroup(name, "taken_over", "has committed at the source")
		require.Equal(t, []int64{3}, m.committed(name, groupTopic))
		moved[name].Close()
	}
	require.InDelta(t, len(protocols), m.MustSum("streamhouse_mirror_group_takeovers_total", nil), 0)
}

// checkReaders reads the offsets of an idle group as tools and consumers without membership do.
func (m groupMirror) checkReaders() {
	t := m.t
	m.source.commit("idle", groupTopic, 10)
	m.awaitOffset("idle", 10)
	lags, err := m.admin.Lag(t.Context(), "idle")
	require.NoError(t, err)
	require.EqualValues(t, 90, lags["idle"].Lag.Total())
	require.Regexp(t, `\b90\b`, m.run("group", "describe", "idle"))

	m.source.commit("idle", groupTopic, 20)
	fetched, err := (&kmsg.OffsetFetchRequest{
		Group: "idle", RequireStable: true, Topics: []kmsg.OffsetFetchRequestTopic{{Topic: groupTopic, Partitions: []int32{0}}},
	}).RequestWith(t.Context(), m.client)
	require.NoError(t, err)
	require.Equal(t, kmsg.OffsetFetchResponseTopicPartition{Offset: 20, LeaderEpoch: -1, Metadata: new("")}, fetched.Topics[0].Partitions[0])
	m.source.commit("idle", groupTopic, 30)
	m.awaitOffset("idle", 30)
}

// checkTransaction moves a group whose last offsets are in an open transaction at the source.
func (m groupMirror) checkTransaction() {
	const name = "transactional"
	t := m.t
	m.source.commit(name, groupTopic, 5)
	send := func(s *side) (end *kmsg.EndTxnRequest, err error) {
		id, epoch, err := s.newClient(kgo.TransactionalID(name), kgo.TransactionTimeout(10*time.Minute)).ProducerID(t.Context())
		require.NoError(t, err)
		_, err = (&kmsg.AddOffsetsToTxnRequest{TransactionalID: name, ProducerID: id, ProducerEpoch: epoch, Group: name}).RequestWith(t.Context(), s.client)
		require.NoError(t, err)
		topics, err := s.admin.ListTopics(t.Context(), groupTopic)
		require.NoError(t, err)
		res, err := (&kmsg.TxnOffsetCommitRequest{
			TransactionalID: name, ProducerID: id, ProducerEpoch: epoch, Group: name, Generation: -1,
			Topics: []kmsg.TxnOffsetCommitRequestTopic{{
				Topic: groupTopic, TopicID: topics[groupTopic].ID, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: 6}},
			}},
		}).RequestWith(t.Context(), s.newClient(kgo.RequestRetries(1)))
		if err == nil {
			err = kerr.ErrorForCode(res.Topics[0].Partitions[0].ErrorCode)
		}
		return &kmsg.EndTxnRequest{TransactionalID: name, ProducerID: id, ProducerEpoch: epoch, Commit: true}, err
	}
	end, err := send(m.source)
	require.NoError(t, err)
	_, err = send(m.side)
	require.ErrorIs(t, err, kerr.CoordinatorLoadInProgress)
	member := m.joinGroup(name)
	m.awaitGroup(name, "waiting", "open transaction")
	m.awaitOffset(name, 5)
	_, err = end.RequestWith(t.Context(), m.source.client)
	require.NoError(t, err)
	consumeNext(t, member, 6)
	member.Close()
}

// checkManyGroups copies 2,000 groups, and then promotes the mirror immediately after a last commit.
func (m groupMirror) checkManyGroups() {
	t, names := m.t, make([]string, 2000)
	var commits errgroup.Group
	commits.SetLimit(50)
	started := time.Now()
	for i := range names {
		names[i] = fmt.Sprint("many-", i)
		var offsets kadm.Offsets
		offsets.AddOffset(groupTopic, 0, int64(i%100), -1)
		commits.Go(func() error { return m.source.admin.CommitAllOffsets(t.Context(), names[i], offsets) })
	}
	require.NoError(t, commits.Wait())
	committed := time.Now()
	m.promote("old")
	t.Logf("the commits took %v, and the promotion %v", committed.Sub(started), time.Since(committed))
	copied := m.admin.FetchManyOffsets(t.Context(), names...)
	for i, name := range names {
		o, ok := copied[name].Fetched.Lookup(groupTopic, 0)
		require.True(t, ok, "%s: %v", name, copied[name].Err)
		require.EqualValues(t, i%100, o.At, name)
	}
}

func TestGroupsMoveFromKafka(t *testing.T) {
	for name, protocols := range map[string][]string{"current": {"classic", "consumer"}, "old": {"classic"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			source, brokers := startSource(t, kafka.Options{Old: name == "old"})
			m := mirrorGroups(source, startTarget(t, harness.Options{Nodes: 1}))
			m.checkRollingRestart(protocols...)
			out, err := m.tryRun("mirror", "promote", "old")
			require.Error(t, err)
			require.Contains(t, out+err.Error(), "has committed at the source")
			m.run("mirror", "alter", "old", "--exclude-groups", strings.Join(protocols, ","))
			m.checkReaders()
			m.checkTransaction()
			consumeNext(t, m.joinGroup("unknown at the source"), 0)
			m.checkManyGroups()
			brokers.Kill(1)
			consumeNext(t, m.joinGroup("idle"), 30)
		})
	}
}

// Copies and takeovers survive the loss of their shard and a restart, and a forced promotion releases the copies.
func TestGroupsOnAStandby(t *testing.T) {
	t.Parallel()
	primary := startTarget(t, harness.Options{Nodes: 1})
	m := mirrorGroups(primary.side, startTarget(t, harness.Options{}))
	m.checkRollingRestart("classic", "consumer")
	m.checkReaders()
	for i := range 20 {
		primary.commit(fmt.Sprint("g", i), groupTopic, 1)
		m.commit(fmt.Sprint("taken", i), groupTopic, 1)
	}
	require.Greater(t, len(m.Status().GetShards()), 1)
	require.NoError(t, client.NewAdmin(m.Client(client.Config{})).SetShardCount(t.Context(), 1))
	harness.Eventually(t, waitTimeout, "the slots have moved", func(ctx context.Context) error {
		status, err := m.TryStatus(ctx)
		if err == nil && len(status.GetShards()) > 1 {
			err = fmt.Errorf("got %d shards", len(status.GetShards()))
		}
		return err
	})
	m.KillAll()
	m.start()
	m.run("group", "delete", "classic")
	for i := range 20 {
		primary.commit(fmt.Sprint("taken", i), groupTopic, 2)
		primary.commit(fmt.Sprint("g", i), groupTopic, 2)
	}
	for i := range 20 {
		m.awaitOffset(fmt.Sprint("g", i), 2)
		m.awaitGroup(fmt.Sprint("taken", i), "taken_over", "has committed at the source")
		m.awaitOffset(fmt.Sprint("taken", i), 1)
	}
	m.awaitOffset("classic", 50) // Its deletion has undone the takeover.

	primary.KillAll()
	member := m.joinGroup("idle")
	m.awaitGroup("idle", "waiting", "")
	m.promote("old", "--force", "--yes")
	consumeNext(t, member, 30)
}

func TestGroupsOfReleasedGoClientsOutlastTheWait(t *testing.T) {
	t.Parallel()
	m := mirrorGroups(startTarget(t, harness.Options{Nodes: 1}).side, startTarget(t, harness.Options{Nodes: 1}))
	binaries, err := filepath.Glob(filepath.Join(oldestRelease(t), "../../*/streamhouse"))
	require.NoError(t, err)
	require.NotEmpty(t, binaries)
	ctx, cancel := context.WithTimeout(t.Context(), 2*waitTimeout)
	defer cancel()
	var finish []func()
	for i, binary := range append(binaries, harness.Binary(t)) {
		name := fmt.Sprint("release", i)
		old := m.source.joinGroup(name)
		consumeNext(t, old, 0)
		var out strings.Builder
		cmd := exec.CommandContext(ctx, binary, "consume", groupTopic, "--group", name, "--follow", "--max", "1", "--addr", m.Nodes[0].GRPCAddr)
		cmd.Env, cmd.Stdout, cmd.Stderr = harness.ChildEnv(), &out, &out
		require.NoError(t, cmd.Start())
		finish = append(finish, func() {
			consumeNext(t, old, 1)
			old.Close()
			require.NoError(t, cmd.Wait(), "%s: %s", binary, &out)
			require.Contains(t, out.String(), string(m.read(groupTopic)[0][2].Value)+"\n", binary)
		})
	}
	require.NoError(t, pause.For(ctx, 40*time.Second)) // This exceeds the default request and session timeouts.
	for _, f := range finish {
		f()
	}
}

func TestGroupsOfTwoClustersMoveOneAfterTheOther(t *testing.T) {
	single := harness.Options{Nodes: 1, Plaintext: true}
	first, second, c := startTarget(t, single), startTarget(t, single), startTarget(t, single)
	mirrorGroups(first.side, c)
	second.createTopic("invoices", 1)
	second.write("invoices", 0, 10)
	second.commit("billing", "invoices", 7)
	create := []string{"mirror", "create", "second", "--source", second.addrs[0], "--topics", "invoices", "--groups", ".*"}
	out, err := c.tryRun(create...)
	require.Error(t, err)
	require.Contains(t, out+err.Error(), `group "billing" is also selected by mirror old`)

	c.promote("old")
	c.run(create...)
	c.promote("second")
	require.Equal(t, []int64{7}, c.committed("billing", "invoices"))
}

func TestMirrorWithoutGroupPatternsKeepsEveryGroupsPlace(t *testing.T) {
	single := harness.Options{Nodes: 1, Plaintext: true}
	source, c := startTarget(t, single), startTarget(t, single)
	source.createTopic(groupTopic, 1)
	source.write(groupTopic, 0, 100)
	source.commit("billing", groupTopic, 40)
	c.createMirror("old", source.side, "--topics", groupTopic)
	c.promote("old")
	require.Equal(t, []int64{40}, c.committed("billing", groupTopic))
}
