package integration_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/integration/simulation/history"
)

// loadGroup is a consumer group whose members commit every record that they process.
type loadGroup struct {
	t     *testing.T
	l     *load
	admin *client.Admin
	stop  func()

	mu            sync.Mutex
	processCounts map[int32]map[int64]int // guarded by mu; how often each offset was processed
	failedCommits int                     // guarded by mu
	ownerChanges  int                     // guarded by mu
}

// loadMembers is the number of members in a loadGroup.
const loadMembers = 2

func startLoadGroup(t *testing.T, l *load) *loadGroup {
	t.Helper()
	g := &loadGroup{t: t, l: l, admin: client.NewAdmin(l.c.Client(client.Config{})), processCounts: make(map[int32]map[int64]int)}
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	for i := range loadMembers {
		member := fmt.Sprintf("member-%d", i)
		logger := history.MembershipLossLogger(func() {
			for p := range l.cfg.partitions {
				l.h.Release(groupName, member, history.Partition{Topic: loadTopic, Number: p})
			}
		})
		r, err := client.NewConsumer(l.c.Client(client.Config{Logger: logger}), client.ConsumerConfig{
			Group: groupName, Topics: []string{loadTopic}, SessionTimeout: 6 * time.Second, ManualCommit: true,
			OnAssigned: g.recordOwner(member, l.h.Grant), OnRevoked: g.recordOwner(member, l.h.Release), OnLost: g.recordOwner(member, l.h.Release),
		})
		require.NoError(t, err)
		wg.Go(func() {
			g.consume(ctx, r, member)
			closeCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), clientTimeout)
			defer cancel()
			if err := r.Close(closeCtx); err != nil {
				t.Errorf("close %s: %v", member, err)
			}
		})
	}
	g.stop = func() {
		cancel()
		wg.Wait()
	}
	return g
}

// recordOwner returns a rebalance callback that records a member's partitions in the history.
func (g *loadGroup) recordOwner(member string, record func(group, member string, p history.Partition)) func(context.Context, []client.TopicPartition) {
	return func(_ context.Context, tps []client.TopicPartition) {
		g.mu.Lock()
		g.ownerChanges += len(tps)
		g.mu.Unlock()
		for _, tp := range tps {
			record(groupName, member, history.Partition{Topic: tp.Topic, Number: tp.Partition})
		}
	}
}

// consume processes and commits records until ctx is done.
func (g *loadGroup) consume(ctx context.Context, r *client.Consumer, member string) {
	for ctx.Err() == nil {
		records, err := r.Poll(ctx)
		if err != nil || len(records) == 0 {
			continue // the consumer retries internally
		}
		ends := g.process(records, member)
		ops := make([]*history.Commit, 0, len(ends))
		for p, end := range ends {
			ops = append(ops, g.l.h.Commit(groupName, member, history.Partition{Topic: loadTopic, Number: p}, end))
		}
		err = r.CommitRecords(context.WithoutCancel(ctx), records...)
		for _, op := range ops {
			if err == nil {
				op.OK()
			} else {
				op.Unknown(err)
			}
		}
		if err != nil {
			g.mu.Lock()
			g.failedCommits++
			g.mu.Unlock()
		}
	}
}

// process adds records to the history. It returns the offset to commit for each partition that the records belong to.
func (g *loadGroup) process(records []client.Record, member string) map[int32]int64 {
	ends := make(map[int32]int64)
	g.mu.Lock()
	defer g.mu.Unlock()
	for i := 0; i < len(records); {
		p, first := records[i].Partition, records[i].Offset
		var run []history.Record
		for ; i < len(records) && records[i].Partition == p && records[i].Offset == first+int64(len(run)); i++ {
			run = append(run, history.Record{Offset: records[i].Offset, Value: string(records[i].Value)})
			if g.processCounts[p] == nil {
				g.processCounts[p] = make(map[int64]int)
			}
			g.processCounts[p][records[i].Offset]++
		}
		ends[p] = first + int64(len(run))
		g.l.h.Read(member, history.Partition{Topic: loadTopic, Number: p}, first).OK(-1, run)
	}
	return ends
}

// finish waits until the group has processed all records, and stops its members.
func (g *loadGroup) finish() {
	g.t.Helper()
	harness.Eventually(g.t, clientTimeout, "the group has no lag", func(ctx context.Context) error {
		described, err := g.admin.DescribeGroup(ctx, groupName)
		if err == nil && described.Lag() > 0 {
			err = fmt.Errorf("lag is %d", described.Lag())
		}
		if err == nil && len(described.Members) == 0 {
			err = errors.New("the group has no members")
		}
		return err
	})
	g.stop()
}

// requireProcessed checks that the group processed every offset of a partition below end.
func (g *loadGroup) requireProcessed(partition int32, end int64) {
	g.t.Helper()
	g.mu.Lock()
	defer g.mu.Unlock()
	for offset := range end {
		require.Positivef(g.t, g.processCounts[partition][offset], "the group skipped offset %d of partition %d", offset, partition)
	}
}

// String summarizes what the group processed.
func (g *loadGroup) String() string {
	g.mu.Lock()
	defer g.mu.Unlock()
	total, repeated := 0, 0
	for _, times := range g.processCounts {
		for _, n := range times {
			total++
			if n > 1 {
				repeated++
			}
		}
	}
	return fmt.Sprintf("the group processed %d records (%d more than once), with %d ownership changes and %d failed commits",
		total, repeated, g.ownerChanges, g.failedCommits)
}
