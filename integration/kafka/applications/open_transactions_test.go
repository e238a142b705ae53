//go:build nightly && linux

package applications_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/internal/pause"
)

const (
	// timeoutGrace is how long a transaction may stay open after its timeout.
	timeoutGrace = 15 * time.Second
	// A restarted worker aborts its predecessor's transactions, so few of them time out. The test therefore abandons
	// transactions of its own in a separate topic.
	abandonedTopic   = "abandoned"
	abandonedTimeout = 10 * time.Second
)

// abandonTransactions regularly starts a transaction with a new id and never ends it, until done is closed.
func (c *cluster) abandonTransactions(ctx context.Context, t *testing.T, done <-chan struct{}) {
	t.Helper()
	ticker := time.NewTicker(7 * time.Second) // not in step with the kills
	defer ticker.Stop()
	for i := 0; ; i++ {
		cl, err := kgo.NewClient(kgo.SeedBrokers(c.addrs...), kgo.TransactionalID("abandoned-"+strconv.Itoa(i)),
			kgo.TransactionTimeout(abandonedTimeout), kgo.RecordPartitioner(kgo.ManualPartitioner()))
		if err != nil {
			t.Error(err)
			return
		}
		// A write that fails because of a kill is abandoned as well.
		writeCtx, cancel := context.WithTimeout(ctx, abandonedTimeout)
		closeClient := context.AfterFunc(writeCtx, cl.Close)
		if cl.BeginTransaction() == nil {
			cl.ProduceSync(writeCtx, &kgo.Record{Topic: abandonedTopic, Partition: int32(i % partitions)})
		}
		if closeClient() {
			cl.Close()
		}
		cancel()
		select {
		case <-done:
			return
		case <-ticker.C:
		}
	}
}

// openTransactions observes the open transactions of a topic through its last stable offsets.
type openTransactions struct {
	t       *testing.T
	client  *kgo.Client
	topic   string
	timeout time.Duration
	// longest is the longest time for which a transaction was seen open. It is valid after watch has returned.
	longest time.Duration
}

func newOpenTransactions(t *testing.T, c *cluster, topic string, timeout time.Duration) *openTransactions {
	t.Helper()
	return &openTransactions{t: t, client: newClient(t, c.addrs), topic: topic, timeout: timeout}
}

// watch fails the test if a transaction stays open for too long. It returns when ctx ends.
func (o *openTransactions) watch(ctx context.Context) {
	type part struct {
		partition int
		first     int64
	}
	firstSeen := make(map[part]time.Time)
	for pause.For(ctx, 500*time.Millisecond) == nil {
		asked := time.Now()
		ends, stable, err := o.offsets(ctx)
		if err != nil {
			continue // a leader was killed
		}
		for partition, first := range stable {
			if first >= ends[partition] {
				continue
			}
			// The transaction was open from before the first response until after the latest request, so a slow
			// response cannot fail the test.
			p := part{partition, first}
			if firstSeen[p].IsZero() {
				firstSeen[p] = time.Now()
			}
			if o.longest = max(o.longest, asked.Sub(firstSeen[p])); o.longest > o.timeout+timeoutGrace {
				o.t.Errorf("the transaction at offset %d of %s/%d is open after %v; its timeout is %v", first, o.topic, partition, o.longest, o.timeout)
				return
			}
		}
	}
}

// waitNone waits until no transaction is open, and returns the end offsets.
func (o *openTransactions) waitNone() (ends [partitions]int64) {
	harness.Eventually(o.t, timeout, "all transactions in "+o.topic+" end", func(ctx context.Context) (err error) {
		var stable [partitions]int64
		if ends, stable, err = o.offsets(ctx); err == nil && stable != ends {
			err = fmt.Errorf("the last stable offsets are %v, but the ends are %v", stable, ends)
		}
		return err
	})
	return ends
}

// offsets returns the high watermarks, and the last stable offsets at a later time.
func (o *openTransactions) offsets(ctx context.Context) (ends, stable [partitions]int64, err error) {
	const readUncommitted, readCommitted = 0, 1
	ctx, cancel := context.WithTimeout(ctx, killInterval)
	defer cancel()
	if ends, err = o.listEnds(ctx, readUncommitted); err == nil {
		stable, err = o.listEnds(ctx, readCommitted)
	}
	return ends, stable, err
}

func (o *openTransactions) listEnds(ctx context.Context, isolation int8) (ends [partitions]int64, err error) {
	request := kmsg.NewPtrListOffsetsRequest()
	request.IsolationLevel, request.Topics = isolation, []kmsg.ListOffsetsRequestTopic{{Topic: o.topic}}
	for i := range int32(partitions) {
		p := kmsg.NewListOffsetsRequestTopicPartition()
		p.Partition, p.Timestamp = i, -1
		request.Topics[0].Partitions = append(request.Topics[0].Partitions, p)
	}
	response, err := request.RequestWith(ctx, o.client)
	if err != nil {
		return ends, err
	}
	for _, topic := range response.Topics {
		for _, p := range topic.Partitions {
			ends[p.Partition], err = p.Offset, errors.Join(err, kerr.ErrorForCode(p.ErrorCode))
		}
	}
	return ends, err
}
