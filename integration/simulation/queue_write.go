package simulation

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/simulation/history"
	"github.com/streamhouse/streamhouse/integration/simulation/kafka"
)

// poisonSuffix ends the values of the jobs that workers always release.
const poisonSuffix = "!"

func (x *queueRun) newJob(p history.Partition, key string) *history.Job {
	return &history.Job{
		Write:     history.Write{Partition: p, Key: key, Value: fmt.Sprint("job", x.ids.Add(1))},
		Removable: p.Topic != topic, Compacted: p.Topic == compactedTopic.name,
	}
}

// randomJobs returns a batch for a random partition. There are few keys, so that records block and replace each other.
func (x *queueRun) randomJobs(r *rand.Rand) (jobs []*history.Job) {
	p := jobPartitions[r.IntN(len(jobPartitions))]
	for range 1 + r.IntN(4) {
		j := x.newJob(p, fmt.Sprint("k", r.IntN(6)))
		if r.IntN(15) == 0 {
			j.Value += poisonSuffix
		}
		jobs = append(jobs, j)
	}
	return jobs
}

// writeJobs makes one attempt to write a batch, so that no job is stored twice.
func (x *queueRun) writeJobs(ctx context.Context, nc *nodeClient, jobs ...*history.Job) error {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	p := jobs[0].Partition
	req := &streamhousev1.ProduceBatchRequest{Topic: p.Topic, Partition: &p.Number}
	for _, j := range jobs {
		record := &streamhousev1.Record{Value: []byte(j.Value)}
		if j.Key != "" {
			record.Key = []byte(j.Key)
		}
		if !j.Due.IsZero() {
			record.Headers = []*streamhousev1.Header{{Key: "streamhouse-deliver-at", Value: strconv.AppendInt(nil, j.Due.UnixMilli(), 10)}}
		}
		req.Records = append(req.Records, record)
	}
	x.log.Send(jobs...)
	x.log.Committing(jobs...)
	x.announce(p)
	resp, err := nc.ProduceBatch(ctx, req)
	x.trace.Event("writer", "write %s and %d more to %s: %v, %v", jobs[0].Value, len(jobs)-1, p, resp, err)
	if err == nil {
		x.log.Acknowledged(resp.GetBatches()[0].GetBaseOffset(), jobs...)
	}
	return err
}

func (x *queueRun) writeRepeatedly(ctx context.Context, r *rand.Rand) {
	for round := 0; x.feeding(ctx); round++ {
		jobs := x.randomJobs(r)
		for (x.plan.Burst || x.plan.Steady) && round == 5 && len(jobs) < maxLocks+20 {
			jobs = append(jobs, x.newJob(jobs[0].Partition, fmt.Sprintf("k%030d", len(jobs)))) // large enough to be trimmed
		}
		for _, j := range jobs {
			if r.IntN(5) == 0 {
				j.Due = time.UnixMilli(time.Now().UnixMilli() - 200 + r.Int64N(1500))
			}
			if j.Key == "k0" { // large records cause snapshots, and make a leader misjudge the size of its next read
				j.Key = strings.Repeat(j.Key, 500)
			}
			if r.IntN(5) == 0 && j.Partition.Topic != compactedTopic.name {
				j.Key = ""
			}
		}
		_ = x.writeJobs(ctx, x.clients[r.IntN(nodes)], jobs...) // the final read shows the outcome
		think(ctx, r, 130*time.Millisecond)
	}
}

func (x *queueRun) transactRepeatedly(ctx context.Context, r *rand.Rand) {
	c := kafka.NewClient(x.kafkaConfig("transactions", r))
	defer c.Close(ctx)
	for ; x.feeding(ctx); think(ctx, r, 350*time.Millisecond) {
		x.trace.Event("writer", "a transaction has ended: %v", x.transact(ctx, c, r))
	}
}

// transact runs one transaction with a new instance, which aborts whatever its predecessor has left open.
func (x *queueRun) transact(ctx context.Context, c *kafka.Client, r *rand.Rand) error {
	ctx, cancel := context.WithTimeout(ctx, 2*transactionTimeout)
	defer cancel()
	producer := kafka.NewProducer(c, kafka.V2, "writer", transactionTimeout)
	if err := producer.Init(ctx); err != nil {
		return err
	}
	var all []*history.Job
	commit := r.IntN(2) == 0
	for range 1 + r.IntN(2) {
		var batch []history.Write
		for _, j := range x.randomJobs(r) {
			x.log.Send(j)
			all, batch = append(all, j), append(batch, j.Write)
		}
		base, err := producer.Send(ctx, batch...)
		if err != nil {
			return err
		}
		x.trace.Event("writer", "%v are at offset %d, commit: %t", batch, base, commit)
		think(ctx, r, 100*time.Millisecond)
	}
	event := aborts
	if commit {
		event = commits
		x.log.Committing(all...)
	}
	err := producer.End(ctx, commit)
	if err == nil {
		if x.mover.count(event); commit {
			x.log.Acknowledged(history.InTransaction, all...)
		}
	}
	return err
}
