package harness

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// ProducerConfig configures a Producer.
type ProducerConfig struct {
	// Name is included in every record. It must be unique among the producers of a topic.
	Name string
	// Partitions is the number of partitions to write to, starting at partition 0. Each has its own goroutine.
	Partitions int32
	// BatchRecords is the number of records per batch. The default is 10.
	BatchRecords int
	// RecordBytes is the size of each value. The default is 200.
	RecordBytes int
	// Window is the number of batches in flight per partition, from 1 to 5. The default is 3.
	Window int
	// Interval is the time between two batches for a partition. The default is 10 ms.
	Interval time.Duration
	// CallTimeout limits each attempt. The default is 4 s.
	CallTimeout time.Duration
}

func (c *ProducerConfig) setDefaults() {
	def := func(v *int, d int) {
		if *v == 0 {
			*v = d
		}
	}
	def(&c.BatchRecords, 10)
	def(&c.RecordBytes, 200)
	def(&c.Window, 3)
	if c.Interval == 0 {
		c.Interval = 10 * time.Millisecond
	}
	if c.CallTimeout == 0 {
		c.CallTimeout = 4 * time.Second
	}
}

// producerTimeout limits how long a producer waits for its id, and how long Stop waits for batches in flight.
const producerTimeout = 30 * time.Second

// Producer writes idempotently until it is stopped, and records acknowledgements in its Ledger. It retries a failed
// batch on the next node until the batch is acknowledged. A non-retryable error stops the producer.
type Producer struct {
	Ledger *Ledger

	cfg     ProducerConfig
	clients []*Client
	id      int64
	epoch   int32

	retries    atomic.Int64
	duplicates atomic.Int64

	stop     chan struct{}
	cancel   context.CancelFunc
	stopOnce sync.Once
	wg       sync.WaitGroup

	mu  sync.Mutex
	err error // guarded by mu; the first error
}

// StartProducer starts a producer. It runs until Stop is called or the test ends.
func (c *Cluster) StartProducer(l *Ledger, cfg ProducerConfig) *Producer {
	c.t.Helper()
	cfg.setDefaults()
	ctx, cancel := context.WithCancel(context.WithoutCancel(c.t.Context()))
	p := &Producer{Ledger: l, cfg: cfg, clients: c.Clients(), stop: make(chan struct{}), cancel: cancel}
	if err := p.init(ctx); err != nil {
		cancel()
		c.t.Fatalf("init producer: %s", Describe(err))
	}
	for partition := range cfg.Partitions {
		p.wg.Go(func() { p.run(ctx, partition) })
	}
	c.t.Cleanup(func() {
		p.cancel()
		_ = p.stopAndWait()
	})
	return p
}

func (p *Producer) init(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, producerTimeout)
	defer cancel()
	return Retry(ctx, p.clients, func(ctx context.Context, c *Client) error {
		resp, err := c.InitProducer(ctx, &streamhousev1.InitProducerRequest{})
		p.id, p.epoch = resp.GetProducerId(), resp.GetProducerEpoch()
		return err
	})
}

// Stop waits for the batches in flight, and fails the test if the producer encountered an error.
func (p *Producer) Stop(tb testing.TB) {
	tb.Helper()
	timer := time.AfterFunc(producerTimeout, p.cancel)
	defer timer.Stop()
	if err := p.stopAndWait(); err != nil {
		tb.Fatalf("producer %s: %v", p.cfg.Name, err)
	}
}

func (p *Producer) stopAndWait() error {
	p.stopOnce.Do(func() { close(p.stop) })
	p.wg.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.err
}

// Retries returns the number of attempts that failed and were retried.
func (p *Producer) Retries() int64 { return p.retries.Load() }

// Duplicates returns the number of batches that an earlier attempt had already stored.
func (p *Producer) Duplicates() int64 { return p.duplicates.Load() }

func (p *Producer) fail(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.err == nil && !errors.Is(err, context.Canceled) {
		p.err = err
	}
}

// run writes to one partition with up to Window batches in flight. A batch that overtakes an earlier one is rejected as
// out of order and retried.
func (p *Producer) run(ctx context.Context, partition int32) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	ticker := time.NewTicker(p.cfg.Interval)
	defer ticker.Stop()
	var inFlight []chan struct{} // one per batch, in order; closed on acknowledgement
	var wg sync.WaitGroup
	defer wg.Wait()
	previous := make(chan struct{})
	close(previous)
	for first := int64(0); ; first += int64(p.cfg.BatchRecords) {
		if len(inFlight) == p.cfg.Window {
			select {
			case <-inFlight[0]:
				inFlight = inFlight[1:]
			case <-ctx.Done():
				return
			}
		}
		select {
		case <-ticker.C:
		case <-p.stop:
			return
		case <-ctx.Done():
			return
		}
		previousAcked, done := previous, make(chan struct{})
		previous = done
		inFlight = append(inFlight, done)
		wg.Go(func() {
			if err := p.send(ctx, partition, first, previousAcked); err != nil {
				p.fail(err)
				cancel()
				return
			}
			close(done)
		})
	}
}

// send retries one batch until it is acknowledged. The channel previousAcked is closed when the previous batch is
// acknowledged.
func (p *Producer) send(ctx context.Context, partition int32, first int64, previousAcked <-chan struct{}) error {
	req := p.request(partition, first)
	next := int(partition)
	for {
		previousWasAcked := isClosed(previousAcked)
		resp, err := p.call(ctx, p.clients[next%len(p.clients)], req)
		if err == nil {
			return p.recordAck(partition, first, resp)
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		next++
		p.retries.Add(1)
		overtookPrevious := !previousWasAcked && (Reason(err) == "OUT_OF_ORDER_SEQUENCE" || Reason(err) == "UNKNOWN_PRODUCER")
		if overtookPrevious {
			select {
			case <-previousAcked:
			case <-ctx.Done():
			}
			continue
		}
		if !IsRetryable(err) {
			return fmt.Errorf("produce to partition %d, starting at record %d: %s", partition, first, Describe(err))
		}
		wait(ctx, nil, minPollInterval)
	}
}

func (p *Producer) call(ctx context.Context, c *Client, req *streamhousev1.ProduceBatchRequest) (*streamhousev1.ProduceBatchResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, p.cfg.CallTimeout)
	defer cancel()
	return c.ProduceBatch(ctx, req)
}

func (p *Producer) request(partition int32, first int64) *streamhousev1.ProduceBatchRequest {
	req := &streamhousev1.ProduceBatchRequest{
		Topic: p.Ledger.Topic, Partition: &partition,
		Producer: &streamhousev1.ProducerSequence{ProducerId: p.id, ProducerEpoch: p.epoch, BaseSequence: int32(first)},
	}
	s := source{partition, p.cfg.Name}
	for i := range int64(p.cfg.BatchRecords) {
		req.Records = append(req.Records, &streamhousev1.Record{Value: s.value(first+i, p.cfg.RecordBytes)})
	}
	return req
}

func (p *Producer) recordAck(partition int32, first int64, resp *streamhousev1.ProduceBatchResponse) error {
	if len(resp.GetBatches()) != 1 {
		return fmt.Errorf("partition %d: the response acknowledges %d batches, want 1", partition, len(resp.GetBatches()))
	}
	b := resp.GetBatches()[0]
	if b.GetPartition() != partition || int(b.GetRecords()) != p.cfg.BatchRecords {
		return fmt.Errorf("partition %d: unexpected acknowledgement: %v", partition, b)
	}
	if b.GetDuplicate() {
		p.duplicates.Add(1)
	}
	p.Ledger.Ack(partition, p.cfg.Name, first, p.cfg.BatchRecords, b.GetBaseOffset())
	return nil
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// ProduceN writes the given number of batches to every partition, one at a time, and records them in the ledger.
func (c *Cluster) ProduceN(l *Ledger, cfg ProducerConfig, batches int) {
	c.t.Helper()
	cfg.setDefaults()
	ctx, cancel := context.WithTimeout(c.t.Context(), 2*time.Minute)
	defer cancel()
	p := &Producer{Ledger: l, cfg: cfg, clients: c.Clients()}
	if err := p.init(ctx); err != nil {
		c.t.Fatalf("init producer: %s", Describe(err))
	}
	noPrevious := make(chan struct{})
	close(noPrevious)
	var wg sync.WaitGroup
	for partition := range cfg.Partitions {
		wg.Go(func() {
			for i := range batches {
				if err := p.send(ctx, partition, int64(i*cfg.BatchRecords), noPrevious); err != nil {
					p.fail(fmt.Errorf("partition %d: %w", partition, err))
					return
				}
			}
		})
	}
	wg.Wait()
	if p.err != nil {
		c.t.Fatalf("produce: %v", p.err)
	}
}
