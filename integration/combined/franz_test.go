package combined_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streamhouse/streamhouse/internal/pause"
)

// interval is the time between two steps of a client.
const interval = 250 * time.Millisecond

// franzClient is one client of the franz-go driver, which runs in the test's process.
type franzClient struct {
	name, dir string
	journal   *log.Logger
	numbers   atomic.Int64
}

var franzRoles = map[string]func(*franzClient, context.Context) error{
	"writer": (*franzClient).writer, "newcomer": (*franzClient).newcomer, "transactor": (*franzClient).transactor,
	"relay": (*franzClient).relay, "reader": (*franzClient).reader, "worker": (*franzClient).worker,
}

func (c *franzClient) run(ctx context.Context, role func(*franzClient, context.Context) error) {
	for pause.For(ctx, interval) == nil {
		err := role(c, ctx)
		if err == nil || ctx.Err() != nil {
			break
		}
		c.report("error", "restarting:", err)
	}
	c.report("done")
}

func (c *franzClient) report(event string, fields ...any) {
	line := fmt.Sprintln(append([]any{event, c.name}, fields...)...)
	c.journal.Print(strings.ReplaceAll(strings.TrimSpace(line), "\n", " "))
}

// Level implements kgo.Logger.
func (*franzClient) Level() kgo.LogLevel { return kgo.LogLevelInfo }

// Log implements kgo.Logger. It reports the errors that the library handles itself.
func (c *franzClient) Log(_ kgo.LogLevel, message string, attributes ...any) {
	for _, a := range attributes {
		if err, ok := a.(error); ok {
			c.report("error", message+":", err)
		}
	}
}

// tick waits, and reports whether the writers should continue.
func (c *franzClient) tick(ctx context.Context, d time.Duration) bool {
	running := pause.For(ctx, d) == nil
	_, err := os.Stat(filepath.Join(c.dir, stopFile))
	return running && err != nil
}

func (c *franzClient) options(opts ...kgo.Opt) []kgo.Opt {
	servers, err := os.ReadFile(filepath.Join(c.dir, serversFile))
	if err != nil {
		panic(err) // The test writes the file before it starts a client.
	}
	return append(opts, kgo.SeedBrokers(strings.Split(string(servers), ",")...), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.WithLogger(c))
}

func (c *franzClient) consumerOptions(rack string, topics ...string) []kgo.Opt {
	return c.options(kgo.ConsumerGroup(groupOf(c.name)), kgo.ConsumeTopics(topics...), kgo.Rack(rack), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
}

// send writes a record asynchronously.
func (c *franzClient) send(ctx context.Context, cl *franzProducer, topic string, partition int, key, value string) {
	id := fmt.Sprintf("%s%s#%d", c.name, cl.instance, c.numbers.Add(1))
	r := &kgo.Record{Topic: topic, Partition: int32(partition), Key: []byte(key), Headers: []kgo.RecordHeader{{Key: "id", Value: []byte(id)}}}
	if value != tombstone {
		r.Value = []byte(value)
	}
	c.report("send", id, topic, partition, key, value)
	cl.inFlight.Add(1)
	cl.Produce(ctx, r, func(r *kgo.Record, err error) {
		defer cl.inFlight.Done()
		if err != nil {
			cl.failed.Store(true)
			c.report("fail", id, err)
			return
		}
		c.report("ack", id, r.Offset)
	})
}

// franzProducer tracks the results of writes, because franz-go lets an application commit after a failed write.
type franzProducer struct {
	*kgo.Client
	instance string
	inFlight sync.WaitGroup
	failed   atomic.Bool
}

// wait waits for the writes since the last call, and reports whether all of them succeeded.
func (p *franzProducer) wait() bool {
	p.inFlight.Wait()
	return !p.failed.Swap(false)
}

// withProducer calls f with a new producer, and waits for its writes.
func (c *franzClient) withProducer(ctx context.Context, f func(*franzProducer) error, opts ...kgo.Opt) error {
	cl, err := kgo.NewClient(c.options(opts...)...)
	if err != nil {
		return err
	}
	defer closeWith(ctx, cl)()
	p := &franzProducer{Client: cl}
	defer p.wait()
	return f(p)
}

// closeWith closes a client when ctx is done or the returned function is called. A context alone does not end an
// idempotent write that is in flight.
func closeWith(ctx context.Context, cl *kgo.Client) func() {
	closeOnce := sync.OnceFunc(cl.Close)
	stop := context.AfterFunc(ctx, closeOnce)
	return func() {
		stop()
		closeOnce()
	}
}

// sendStep writes one record to each of two topics. The keys of the table advance slowly, so that the last value of each
// key must survive all later faults.
func (c *franzClient) sendStep(ctx context.Context, p *franzProducer, n int) {
	key, value := n/16+n%5, fmt.Sprint("v", n)
	c.send(ctx, p, eventsTopic, n%partitions, "k", value)
	if n%7 == 0 {
		value = tombstone
	}
	c.send(ctx, p, tableTopic, key%partitions, fmt.Sprint("k", key), value)
}

func (c *franzClient) writer(ctx context.Context) error {
	return c.withProducer(ctx, func(p *franzProducer) error {
		for n := 0; c.tick(ctx, interval); n++ {
			c.sendStep(ctx, p, n)
		}
		return nil
	})
}

func (c *franzClient) newcomer(ctx context.Context) error {
	var producers sync.WaitGroup
	defer producers.Wait()
	for instance := 0; c.tick(ctx, time.Second); instance++ {
		producers.Go(func() {
			err := c.withProducer(ctx, func(p *franzProducer) error {
				p.instance = strconv.Itoa(instance)
				for n := 0; n < 3 && c.tick(ctx, interval); n++ {
					for partition := range partitions {
						c.send(ctx, p, eventsTopic, partition, "k", fmt.Sprint("v", n))
					}
				}
				return nil
			})
			if err != nil {
				c.report("error", err)
			}
		})
	}
	return nil
}

// transact runs one transaction. end returns whether it has committed.
func (c *franzClient) transact(p *franzProducer, commit bool, write func(), end func(kgo.TransactionEndTry) (bool, error)) error {
	if err := p.BeginTransaction(); err != nil {
		return err
	}
	c.report("begin")
	write()
	if commit = p.wait() && commit; commit {
		c.report("committing")
	}
	switch committed, err := end(kgo.TransactionEndTry(commit)); {
	case err != nil:
		return err
	case committed:
		c.report("committed")
	default:
		c.report("aborted")
	}
	return nil
}

func (c *franzClient) transactor(ctx context.Context) error {
	return c.withProducer(ctx, func(p *franzProducer) error {
		_, _, err := p.ProducerID(ctx) // This aborts the transaction that a predecessor has left open.
		for n := 0; err == nil && c.tick(ctx, interval); n++ {
			err = c.transact(p, n%4 != 1, func() {
				c.sendStep(ctx, p, 2*n)
				c.tick(ctx, interval)
				c.sendStep(ctx, p, 2*n+1)
			}, func(try kgo.TransactionEndTry) (bool, error) { return bool(try), p.EndTransaction(ctx, try) })
		}
		return err
	}, kgo.TransactionalID(c.name))
}

func (c *franzClient) relay(ctx context.Context) error {
	session, err := kgo.NewGroupTransactSession(append(c.consumerOptions("c", eventsTopic), kgo.TransactionalID(c.name))...)
	if err != nil {
		return err
	}
	p := &franzProducer{Client: session.Client()}
	defer closeWith(ctx, p.Client)()
	_, _, err = p.ProducerID(ctx)
	for n := 0; err == nil && pause.For(ctx, interval) == nil; n++ {
		batch := c.poll(ctx, p.Client)
		if len(batch) == 0 {
			continue
		}
		err = c.transact(p, n%10 != 1, func() {
			for _, r := range batch {
				c.send(ctx, p, relayedTopic, int(r.Partition), "k", recordID(r))
			}
		}, func(try kgo.TransactionEndTry) (bool, error) { return session.End(ctx, try) })
	}
	return err
}

func (c *franzClient) reader(ctx context.Context) error {
	cl, err := kgo.NewClient(c.consumerOptions("b", eventsTopic, tableTopic)...)
	if err != nil {
		return err
	}
	defer cl.Close()
	for ctx.Err() == nil {
		for _, r := range c.poll(ctx, cl) {
			c.reportRead(r)
		}
	}
	return nil
}

func (c *franzClient) poll(ctx context.Context, cl *kgo.Client) []*kgo.Record {
	fetches := cl.PollFetches(ctx)
	if ctx.Err() == nil {
		fetches.EachError(func(_ string, _ int32, err error) { c.report("error", "poll:", err) })
	}
	return fetches.Records()
}

func (c *franzClient) reportRead(r *kgo.Record) {
	value := tombstone
	if r.Value != nil {
		value = string(r.Value)
	}
	c.report("read", recordID(r), r.Topic, r.Partition, string(r.Key), value, r.Offset)
}

func recordID(r *kgo.Record) string {
	if len(r.Headers) == 0 {
		return "none"
	}
	return string(r.Headers[0].Value)
}
