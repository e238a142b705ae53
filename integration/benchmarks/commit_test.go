package benchmarks

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/integration/harness"
)

// committingGroups is the number of commits in flight. With one, the benchmark would mostly wait for fsync.
const committingGroups = 32

// committer commits rising offsets for all 12 partitions of the topic, as the only consumer of its group.
type committer struct {
	client *kgo.Client
	group  string
	offset int64
}

// newCommitters returns members of their groups, or else consumers that assign their partitions themselves.
func newCommitters(b *testing.B, addrs []string, members bool) []*committer {
	b.Helper()
	committers := make([]*committer, committingGroups)
	for i := range committers {
		c := &committer{group: fmt.Sprintf("members-%t-%d", members, i)}
		var opts []kgo.Opt
		if members {
			opts = []kgo.Opt{kgo.ConsumerGroup(c.group), kgo.ConsumeTopics(topicName), kgo.DisableAutoCommit()}
		}
		c.client, committers[i] = kafkaClient(b, addrs, opts...), c
	}
	for _, c := range committers {
		harness.Eventually(b, time.Minute, c.group+" commits", func(ctx context.Context) error {
			if _, generation := c.client.GroupMetadata(); members && generation < 0 {
				return errors.New("the member has not joined yet")
			}
			return c.commit(ctx)
		})
	}
	return committers
}

func (c *committer) commit(ctx context.Context) error {
	c.offset++
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Group, req.Topics = c.group, []kmsg.OffsetCommitRequestTopic{{Topic: topicName}}
	req.MemberID, req.Generation = c.client.GroupMetadata() // They are "" and -1 without a membership.
	for p := range int32(12) {
		req.Topics[0].Partitions = append(req.Topics[0].Partitions,
			kmsg.OffsetCommitRequestTopicPartition{Partition: p, Offset: c.offset, LeaderEpoch: -1})
	}
	res, err := req.RequestWith(ctx, c.client)
	if err != nil {
		return err
	}
	for _, p := range res.Topics[0].Partitions {
		err = errors.Join(err, kerr.ErrorForCode(p.ErrorCode))
	}
	return err
}

// commitRate lets all committers commit for one round, and returns the commits per second.
func commitRate(b *testing.B, committers []*committer) float64 {
	b.Helper()
	var commits atomic.Int64
	var wg sync.WaitGroup
	start := time.Now()
	for _, c := range committers {
		wg.Go(func() {
			for time.Since(start) < roundDuration() && assert.NoError(b, c.commit(b.Context())) {
				commits.Add(1)
			}
		})
	}
	wg.Wait()
	return float64(commits.Load()) / time.Since(start).Seconds()
}

// compareCommits compares the throughput of offset commits. A commit without a membership has a row of its own, because
// the coordinator must tell it from a reset.
func (d *comparison) compareCommits(b *testing.B, ourAddrs, theirAddrs []string) {
	b.Helper()
	for _, kind := range []string{"members", "self-assigned"} {
		b.Run(kind, func(b *testing.B) {
			load := func(addrs []string) func() float64 {
				committers := newCommitters(b, addrs, kind == "members")
				commitRate(b, committers) // warm up
				return func() float64 { return commitRate(b, committers) }
			}
			d.runRounds(b, fmt.Sprintf("commits of %d groups, %s", committingGroups, kind), "commits/s", nil, load(ourAddrs), load(theirAddrs))
		})
	}
}
