package rolling

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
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
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/internal/pause"
)

const (
	// timeout limits each wait. It exceeds the members' session timeouts.
	timeout = 2 * time.Minute
	// writeInterval is the time between two records of a partition.
	writeInterval = 100 * time.Millisecond
)

// Config configures a [Group].
type Config struct {
	// Addrs are the addresses of the Kafka listeners.
	Addrs []string
	// Name is the name of the group and of its topic.
	Name string
	// Static gives each member the instance id of the member that it replaces.
	Static bool
	// Heartbeat is the heartbeat interval of both Kafka protocols. If it is zero, the defaults apply.
	Heartbeat time.Duration
	// Faults permits what an outage can cause in any group. A partition may be reassigned before its owner learns that it
	// was removed from the group, and a delayed commit may overwrite a later one.
	Faults bool
}

// Group is a consumer group whose topic gets records until [Group.Finish]. It is not safe for concurrent use, but any
// goroutine may use it. Each method that waits also returns the first violation in the journal.
type Group struct {
	tb     testing.TB
	cfg    Config
	client *kgo.Client
	// written holds the number of acknowledged records of each partition.
	written     [Partitions]atomic.Int64
	stopWriting func()

	journal  *os.File // for the members in this process
	reader   *os.File
	unparsed bytes.Buffer
	history  history
	// stored holds the offsets that the coordinator last returned.
	stored [Partitions]int64

	members map[int]*running // by slot
	started int
}

// running is a member that has started.
type running struct {
	Member
	name string
	stop func() error
}

// Start creates the topic and starts writing to it. The group has no members yet.
func Start(tb testing.TB, cfg Config) *Group {
	tb.Helper()
	g := &Group{tb: tb, cfg: cfg, history: history{faults: cfg.Faults}, members: make(map[int]*running)}
	path := filepath.Join(tb.ArtifactDir(), cfg.Name+".journal")
	var err error
	g.journal, err = os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY|os.O_APPEND, 0o600)
	require.NoError(tb, err)
	g.reader, err = os.Open(path)
	require.NoError(tb, err)
	tb.Cleanup(func() { require.NoError(tb, errors.Join(g.journal.Close(), g.reader.Close())) })
	g.client, err = kgo.NewClient(kgo.SeedBrokers(cfg.Addrs...), kgo.DefaultProduceTopic(cfg.Name), kgo.UnknownTopicRetries(-1),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.MetadataMinAge(writeInterval))
	require.NoError(tb, err)
	tb.Cleanup(g.client.Close)
	_, err = kadm.NewClient(g.client).CreateTopic(tb.Context(), Partitions, -1, nil, cfg.Name)
	require.NoError(tb, err)
	if cfg.Heartbeat > 0 {
		harness.Eventually(tb, timeout, "set the heartbeat interval", g.setHeartbeat)
	}
	ctx, cancel := context.WithCancel(tb.Context())
	var writer sync.WaitGroup
	writer.Go(func() { g.write(ctx) })
	g.stopWriting = func() {
		cancel()
		writer.Wait()
	}
	tb.Cleanup(g.stopWriting)
	return g
}

func (g *Group) setHeartbeat(ctx context.Context) error {
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: g.cfg.Name,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
			{Name: "consumer.heartbeat.interval.ms", Value: new(strconv.FormatInt(g.cfg.Heartbeat.Milliseconds(), 10))},
		},
	}}
	res, err := req.RequestWith(ctx, g.client)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(res.Resources[0].ErrorCode)
}

func (g *Group) write(ctx context.Context) {
	for pause.For(ctx, writeInterval) == nil {
		for number := range int32(Partitions) {
			g.client.Produce(context.WithoutCancel(ctx), &kgo.Record{Partition: number}, func(r *kgo.Record, err error) {
				if err == nil {
					g.written[number].Store(r.Offset + 1)
				}
			})
		}
	}
}

// Add starts a member in an empty slot, and does not wait for it to join.
func (g *Group) Add(slot int, m Member) error {
	g.started++
	r := &running{Member: m, name: fmt.Sprintf("%s-%d", m.protocol(), g.started)}
	p := process{Member: m, Config: g.cfg, name: r.name, journal: g.journal}
	if g.cfg.Static {
		p.instance = fmt.Sprint("instance-", slot)
	}
	var err error
	if r.stop, err = m.Library(g.tb, p); err != nil {
		return fmt.Errorf("start %s: %w", r.name, err)
	}
	g.members[slot] = r
	return nil
}

// Remove closes the member in a slot.
func (g *Group) Remove(slot int) error {
	r := g.members[slot]
	delete(g.members, slot)
	if err := r.stop(); err != nil {
		return fmt.Errorf("close %s: %w", r.name, err)
	}
	return nil
}

// Fill starts three members, and waits until they share the partitions.
func (g *Group) Fill(ctx context.Context, m Member) error {
	if err := errors.Join(g.Add(0, m), g.Add(1, m), g.Add(2, m)); err != nil {
		return err
	}
	return g.AwaitBalance(ctx)
}

// Roll replaces each of the three members in turn, and waits until the group is balanced again. If whileJoining is not
// nil, it is called after each new member has started.
//
// The second replacement is immediate. Before the others, the remaining members take over the free partitions, so that
// they must release some of them to the new member. A static member keeps its partitions, and is always replaced
// immediately.
func (g *Group) Roll(ctx context.Context, to Member, whileJoining func()) error {
	for slot := range 3 {
		if err := g.Remove(slot); err != nil {
			return err
		}
		if slot != 1 && !g.cfg.Static {
			if err := g.AwaitBalance(ctx); err != nil {
				return fmt.Errorf("after the removal of member %d: %w", slot, err)
			}
		}
		if err := g.Add(slot, to); err != nil {
			return err
		}
		if whileJoining != nil {
			whileJoining()
		}
		if err := g.AwaitBalance(ctx); err != nil {
			return fmt.Errorf("after the replacement of member %d with one of the %s protocol: %w", slot, to.protocol(), err)
		}
	}
	return nil
}

// AwaitBalance waits until each member reads an equal share of the partitions, and has caught up with the records that
// were written before the call. The group must have the type that its members imply, because a client can silently fall
// back to the classic protocol.
func (g *Group) AwaitBalance(ctx context.Context) error {
	return g.awaitReads(ctx, func(ctx context.Context) error {
		shares := make(map[string]int)
		for _, p := range g.history.partitions {
			if p.reading {
				shares[p.owner]++
			}
		}
		want := "classic"
		for _, r := range g.members {
			if shares[r.name] != Partitions/len(g.members) {
				return fmt.Errorf("%s reads %d partitions; all shares are %v", r.name, shares[r.name], shares)
			}
			if !r.Classic {
				want = "consumer"
			}
		}
		return g.checkType(ctx, want)
	})
}

// AwaitProgress waits until the members have read the records that were written before the call.
func (g *Group) AwaitProgress(ctx context.Context) error {
	return g.awaitReads(ctx, func(context.Context) error { return nil })
}

func (g *Group) checkType(ctx context.Context, want string) error {
	res, err := kmsg.NewPtrListGroupsRequest().RequestWith(ctx, g.client)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(res.Groups, func(l kmsg.ListGroupsResponseGroup) bool {
		return l.Group == g.cfg.Name && strings.EqualFold(l.GroupType, want) && l.GroupState == "Stable"
	}) {
		return fmt.Errorf("the group is not a stable %s group: %+v", want, res.Groups)
	}
	return nil
}

// awaitReads waits until the records that were written before the call have been read, and the condition holds.
func (g *Group) awaitReads(ctx context.Context, condition func(context.Context) error) error {
	var ends [Partitions]int64
	for number := range ends {
		ends[number] = g.written[number].Load()
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var violation error
	fail := func(err error) error {
		violation = cmp.Or(violation, err)
		cancel()
		return err
	}
	err := harness.Poll(ctx, func(ctx context.Context) error {
		if err := g.readJournal(); err != nil {
			return fail(err)
		}
		stored, err := kadm.NewClient(g.client).FetchOffsets(ctx, g.cfg.Name)
		if err = errors.Join(err, stored.Error()); err != nil {
			// franz-go sends this request to a coordinator that refuses connections for as long as its metadata lists that
			// node, which can be five minutes after the node has left.
			g.client.ForceMetadataRefresh()
			return fmt.Errorf("fetch the offsets: %w", err)
		}
		if err := g.checkStored(stored); err != nil {
			return fail(err)
		}
		for number, p := range g.history.partitions {
			if p.next < ends[number] {
				return fmt.Errorf("partition %d of %q is at offset %d of %d", number, p.owner, p.next, ends[number])
			}
		}
		return condition(ctx)
	})
	return cmp.Or(violation, err)
}

func (g *Group) readJournal() error {
	if _, err := g.unparsed.ReadFrom(g.reader); err != nil {
		return err
	}
	for {
		line := g.unparsed.Next(bytes.IndexByte(g.unparsed.Bytes(), '\n') + 1)
		if len(line) == 0 {
			return nil
		}
		if err := g.history.add(string(line)); err != nil {
			return err
		}
	}
}

// checkStored compares offsets that were fetched after the last read of the journal with the acknowledged commits, and
// with the offsets of the previous fetch.
func (g *Group) checkStored(stored kadm.OffsetResponses) error {
	for number, p := range g.history.partitions {
		o, _ := stored.Lookup(g.cfg.Name, int32(number))
		if want := max(p.committed, g.stored[number]); o.At < want && !g.cfg.Faults {
			return fmt.Errorf("partition %d: lost commit: the coordinator has offset %d after %d", number, o.At, want)
		}
		g.stored[number] = o.At
	}
	return nil
}

// ResetPauses makes [Group.LongestPause] ignore the pauses so far.
func (g *Group) ResetPauses() {
	for number := range g.history.partitions {
		g.history.partitions[number].pause = 0
	}
}

// LongestPause returns the longest time in which no member read a new record of some partition, as of the last wait.
func (g *Group) LongestPause() (longest time.Duration) {
	for _, p := range g.history.partitions {
		longest = max(longest, p.pause)
	}
	return longest
}

// Losses returns how often a member has lost a partition without the chance to commit, as of the last wait.
func (g *Group) Losses() int { return g.history.losses }

// Finish stops the writes, waits until the members have read every record, and closes them.
func (g *Group) Finish(ctx context.Context) error {
	g.stopWriting()
	flushCtx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if err := errors.Join(g.client.Flush(flushCtx), g.AwaitProgress(ctx)); err != nil {
		return err
	}
	for slot := range g.members {
		if err := g.Remove(slot); err != nil {
			return err
		}
	}
	if err := g.readJournal(); err != nil {
		return err
	}
	for number, p := range g.history.partitions {
		if p.owner != "" || p.displaced != "" {
			return fmt.Errorf("partition %d: %s has closed without releasing it", number, p.owner+p.displaced)
		}
	}
	return nil
}
