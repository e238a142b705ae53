// Package trash deletes, recreates, restores and replaces topics at random while clients use them, and checks what the
// clients see. The simulation and the combined fault test share it.
//
// A write names its topic, and that name can belong to several topics while the write is in flight. The workload
// therefore records which topics have had each name, and when. An acknowledged record counts as lost if reads have
// shown that none of them has it.
package trash

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/integration/simulation/history"
	"github.com/streamhouse/streamhouse/storage/record"
)

// The names of the queue and of the consumer group, and the number of partitions of every topic.
const (
	Queue      = "trash-queue"
	Group      = "trash-group"
	Partitions = 2
)

const (
	// prefix starts the names of all topics of the workload.
	prefix = "trash-"
	// forgottenTopic is deleted at the start, and never restored.
	forgottenTopic = prefix + "forgotten"
)

// Names lists the names to which the clients write.
var Names = []string{prefix + "a", prefix + "b", prefix + "c"}

// The events that Counts reports.
const (
	Deletions          = "deletions"
	PermanentDeletions = "permanent deletions"
	Restores           = "restores"
	Renames            = "restores under another name"
	Replacements       = "restores that replaced a topic"
	Expiries           = "expiries"
	AcknowledgedWrites = "acknowledged writes"
	AcceptedJobs       = "accepted jobs"
	ReturnedOffsets    = "restores with committed offsets"
	ReturnedQueues     = "restores with a queue"
	Commits            = "committed transactions"
)

// Config configures a Workload.
type Config struct {
	// Conn returns a connection to any node.
	Conn func() grpc.ClientConnInterface
	// Window is the nodes' --undelete-window.
	Window time.Duration
	// Retention is the retention.ms of all topics, unless it is 0.
	Retention time.Duration
	// Transactions is set if the caller writes transactions. The queue then reads only committed records, and so does a
	// second read of the consumer.
	Transactions bool
	// Lease is how long an isolated leader may continue to serve reads.
	Lease time.Duration
	// Watched is set if the caller reports every change of the metadata with Observe. Otherwise, the workload lists the
	// topics before each operation, and only one goroutine may call Operate.
	Watched bool
	// Lag is how long a node may use a name that an observation has shown to be gone.
	Lag  time.Duration
	Logf func(format string, args ...any)
}

// Workload has the operations of the clients and of an operator, and records their results. Each operation makes one
// attempt. It is safe for concurrent use, but calls of Consume must not overlap.
type Workload struct {
	cfg Config

	mu   sync.Mutex
	book book // guarded by mu
}

// New returns a Workload whose topics do not exist yet.
func New(cfg Config) *Workload { return &Workload{cfg: cfg, book: newBook(cfg)} }

func (w *Workload) update(f func(*book)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f(&w.book)
}

// node has the services of one node.
type node struct {
	streamhousev1.StreamHouseServiceClient
	streamhousev1.QueueServiceClient
}

func (w *Workload) anyNode() node {
	conn := w.cfg.Conn()
	return node{streamhousev1.NewStreamHouseServiceClient(conn), streamhousev1.NewQueueServiceClient(conn)}
}

func ignoreCode(err error, code codes.Code) error {
	if status.Code(err) == code {
		return nil
	}
	return err
}

// Create creates the topics and the queue. It also deletes a topic with a record, which Finish expects to have expired.
func (w *Workload) Create(ctx context.Context) error {
	for _, name := range append([]string{forgottenTopic}, Names...) {
		if err := w.CreateTopic(ctx, name); err != nil {
			return fmt.Errorf("create topic %s: %w", name, err)
		}
	}
	config := map[string]string{groupconfig.LockDurationMs: "1000", groupconfig.DeliveryLimit: "1000", groupconfig.BackoffMs: "0"}
	config[groupconfig.BacklogRetain] = "false" // Retention must also trim the partitions that the worker has not drained.
	if w.cfg.Transactions {
		config[groupconfig.IsolationLevel] = "read_committed"
	}
	_, err := w.anyNode().CreateQueue(ctx, &streamhousev1.CreateQueueRequest{Name: Queue, Topics: Names, Config: config})
	if err := ignoreCode(err, codes.AlreadyExists); err != nil {
		return fmt.Errorf("create queue %s: %w", Queue, err)
	}
	if _, err := w.List(ctx); err != nil {
		return err
	}
	if err := w.Write(ctx, forgottenTopic, 0); err != nil {
		return err
	}
	return w.Delete(ctx, forgottenTopic)
}

// Observe records the newest state of all topics, and the topics that the nodes with older metadata know. The states
// may have changed at any time since begin.
func (w *Workload) Observe(begin time.Time, newest, older []Topic) {
	w.update(func(b *book) {
		b.observe(begin, newest)
		b.noteNames(begin, slices.Concat(newest, older))
	})
}

// Recover records a recovery from the bucket, after which the topics have the given states and ends. If both are nil,
// the recovery has kept all topics and records. No operation may be in flight.
func (w *Workload) Recover(topics []Topic, ends map[ID][Partitions]int64) {
	w.update(func(b *book) { b.recover(topics, ends) })
}

// Report adds a violation that the caller has found.
func (w *Workload) Report(kind history.Kind, id ID, partition int32, format string, args ...any) {
	w.update(func(b *book) { b.report(kind, id, partition, format, args...) })
}

// maxPerKind limits the violations of one kind that Check returns.
const maxPerKind = 5

// Check returns an error for each violation. Call it once, after all operations have ended.
func (w *Workload) Check() error {
	var errs []error
	w.update(func(b *book) {
		b.check()
		counts := make(map[history.Kind]int)
		for _, v := range b.violations {
			if counts[v.Kind]++; counts[v.Kind] <= maxPerKind {
				errs = append(errs, errors.New(v.String()))
			}
		}
	})
	return errors.Join(errs...)
}

// Counts returns how often each event has occurred.
func (w *Workload) Counts() (counts map[string]int) {
	w.update(func(b *book) { counts = maps.Clone(b.counts) })
	return counts
}

// Begin records that a producer is about to send a record, and chooses its value.
func (w *Workload) Begin(producer, topic string, partition int32) *Write {
	write := &Write{Topic: topic, Partition: partition, producer: producer, interval: interval{begin: time.Now()}}
	w.update(func(b *book) {
		write.Value = fmt.Sprintf("%s#%d", producer, len(b.writes))
		b.writes, b.byValue[write.Value] = append(b.writes, write), write
	})
	return write
}

// BeginByID is like Begin for a write that reaches a topic whatever its name is. It needs no End.
func (w *Workload) BeginByID(id ID, partition int32) *Write {
	write := w.Begin("forwarded", id.String(), partition)
	w.update(func(*book) { write.target = &id })
	return write
}

// End records the result of a write. The offset is negative if the producer was not told it.
func (w *Workload) End(write *Write, offset int64, err error) {
	w.cfg.Logf("write %s to %s/%d: offset %d, %v", write.Value, write.Topic, write.Partition, offset, err)
	w.update(func(b *book) {
		if write.end, write.offset, write.acknowledged = time.Now(), offset, err == nil; err == nil {
			b.counts[AcknowledgedWrites]++
		}
	})
}

// WriteIn records a write within a transaction. send stores the value. It returns the offset, and whether it has
// made several attempts.
func (w *Workload) WriteIn(t *Transaction, topic string, partition int32, send func(value string) (int64, bool, error)) error {
	write := w.Begin("transactional", topic, partition)
	w.update(func(*book) { write.transaction = t })
	offset, retried, err := send(write.Value)
	w.update(func(*book) { write.retried = retried })
	w.End(write, offset, err)
	return err
}

// Commit records the attempt to commit a transaction, all of whose writes must have been acknowledged.
func (w *Workload) Commit(t *Transaction, commit func() error) error {
	w.update(func(*book) { t.commitRequested = true })
	err := commit()
	w.cfg.Logf("commit: %v", err)
	w.update(func(b *book) {
		if t.committed = err == nil; t.committed {
			b.counts[Commits]++
		}
	})
	return err
}

// Write writes a record without a producer id.
func (w *Workload) Write(ctx context.Context, topic string, partition int32) error {
	write := w.Begin("plain", topic, partition)
	resp, err := w.anyNode().Produce(ctx, &streamhousev1.ProduceRequest{
		Topic: topic, Partition: &partition, Record: &streamhousev1.Record{Value: []byte(write.Value)},
	})
	w.End(write, resp.GetOffset(), err)
	return err
}

// errReplaced means that a name has got another topic during an operation.
var errReplaced = errors.New("the topic was replaced")

// Consume reads all records of a topic. It then checks the group's offsets, and commits the ends.
func (w *Workload) Consume(ctx context.Context, name string) error {
	n := w.anyNode()
	resp, err := n.GetTopic(ctx, &streamhousev1.GetTopicRequest{Name: name})
	if err != nil {
		return err
	}
	id := ID(resp.GetTopic().GetUuid())
	for _, p := range resp.GetTopic().GetPartitions() {
		begin := time.Now()
		got, err := w.readAll(ctx, n, name, p, streamhousev1.Isolation_ISOLATION_READ_UNCOMMITTED)
		w.cfg.Logf("read %s/%d of %s: %d records below offset %d, %v", name, p.GetPartition(), id, len(got.values), got.endOffset, err)
		if err != nil {
			return err
		}
		w.update(func(b *book) { b.addRead(id, p.GetPartition(), interval{begin, time.Now()}, got) })
		if w.cfg.Transactions {
			committed, err := w.readAll(ctx, n, name, p, streamhousev1.Isolation_ISOLATION_READ_COMMITTED)
			if err != nil {
				return err
			}
			w.update(func(b *book) { b.addCommittedRead(id, p.GetPartition(), committed) })
		}
		if err := errors.Join(w.fetchOffset(ctx, n, resp.GetTopic(), p), w.commit(ctx, n, resp.GetTopic(), p, got.endOffset)); err != nil {
			return err
		}
	}
	return nil
}

// readAll reads a partition up to the end that its leader reports.
func (w *Workload) readAll(
	ctx context.Context, n node, topic string, p *streamhousev1.Partition, isolation streamhousev1.Isolation,
) (got contents, err error) {
	req := &streamhousev1.ListOffsetsRequest{Topic: topic, Partitions: []int32{p.GetPartition()}, Isolation: isolation}
	req.Position = &streamhousev1.ListOffsetsRequest_Latest{Latest: true}
	got.values = make(map[int64]string)
	got.endOffset, err = n.listOffset(ctx, req, p.GetId())
	var next int64
	if err == nil && w.cfg.Retention > 0 {
		req.Position = &streamhousev1.ListOffsetsRequest_Earliest{Earliest: true}
		next, err = n.listOffset(ctx, req, p.GetId())
	}
	for err == nil && next < got.endOffset {
		var resp *streamhousev1.ConsumeRecordBatchesResponse
		resp, err = n.ConsumeRecordBatches(ctx, &streamhousev1.ConsumeRecordBatchesRequest{
			Topic: topic, Partition: p.GetPartition(), PartitionId: p.GetId(), Offset: next, MaxWait: durationpb.New(time.Second),
			Isolation: isolation,
		})
		if err == nil {
			next, err = max(next, resp.GetNextOffset()), got.add(resp.GetRecordBatches())
		}
	}
	return got, err
}

// listOffset returns the offset of the only partition of a request, which must have the given id.
func (n node) listOffset(ctx context.Context, req *streamhousev1.ListOffsetsRequest, id uint64) (int64, error) {
	resp, err := n.ListOffsets(ctx, req)
	if err != nil {
		return 0, err
	}
	if resp.GetOffsets()[0].GetPartitionId() != id {
		return 0, errReplaced
	}
	return resp.GetOffsets()[0].GetOffset(), nil
}

// add stores the values of record batches that are below the end.
func (c contents) add(data []byte) error {
	batches, err := record.SplitStored(data)
	for _, batch := range batches {
		for r, err := range batch.All() {
			if err != nil {
				return err
			}
			if r.Offset < c.endOffset {
				c.values[r.Offset] = string(r.Value)
			}
		}
	}
	return err
}

func (w *Workload) fetchOffset(ctx context.Context, n node, t *streamhousev1.Topic, p *streamhousev1.Partition) error {
	during := interval{begin: time.Now()}
	resp, err := n.GetOffset(ctx, &streamhousev1.GetOffsetRequest{Group: Group, Topic: t.GetName(), Partitions: []int32{p.GetPartition()}})
	if info, _ := streamhousev1.FindErrorInfo(status.Convert(err)); err != nil && info.GetReason() != "GROUP_NOT_FOUND" {
		return err
	}
	during.end = time.Now()
	offset := int64(-1)
	for _, o := range resp.GetOffsets() {
		offset = o.GetOffset()
	}
	w.update(func(b *book) {
		at := location{ID(t.GetUuid()), p.GetPartition(), offset}
		if !b.mayBeDropped(at.id) {
			b.fetches = append(b.fetches, fetch{during, at, t.GetName(), b.topic(at.id).logs[at.partition].commits})
		}
	})
	return nil
}

func (w *Workload) commit(ctx context.Context, n node, t *streamhousev1.Topic, p *streamhousev1.Partition, offset int64) error {
	c := commit{interval{begin: time.Now()}, offset}
	_, err := n.CommitOffset(ctx, &streamhousev1.CommitOffsetRequest{
		Group: Group, Topic: t.GetName(),
		Offsets: []*streamhousev1.CommittedOffset{{Partition: p.GetPartition(), PartitionId: p.GetId(), Offset: c.offset}},
	})
	if w.cfg.Logf("commit offset %d of %s/%d: %v", offset, t.GetName(), p.GetPartition(), err); err == nil {
		c.end = time.Now()
	}
	w.update(func(b *book) {
		l := &b.topic(ID(t.GetUuid())).logs[p.GetPartition()]
		l.commits = append(l.commits, c)
	})
	return err
}

// Work receives jobs from the queue, and accepts them. It leaves some locked at their first delivery, so that a
// deletion meets unsettled jobs.
func (w *Workload) Work(ctx context.Context, r *rand.Rand) error {
	n, begin := w.anyNode(), time.Now()
	resp, err := n.Receive(ctx, &streamhousev1.ReceiveRequest{Queue: Queue, MaxRecords: 100, MaxWaitMs: 300})
	req := &streamhousev1.SettleRequest{Queue: Queue}
	w.update(func(b *book) {
		for _, d := range resp.GetDeliveries() {
			write := b.byValue[string(d.GetRecord().GetValue())]
			if write == nil {
				b.report(history.Phantom, d.GetTopic(), d.GetPartition(), "the queue delivered %v, which was never written", d.GetRecord())
				continue
			}
			if w.cfg.Transactions && write.mustBeHidden() {
				b.report(history.AbortedRead, d.GetTopic(), d.GetPartition(), "the queue delivered %q, which was not committed", write.Value)
			}
			write.deliveries, write.subscribed = append(write.deliveries, interval{begin, time.Now()}), true
			if len(write.deliveries) == 1 && r.IntN(5) == 0 {
				continue
			}
			write.accepted = true
			b.counts[AcceptedJobs]++
			accept := &streamhousev1.Settlement{Receipt: d.GetReceipt(), Action: streamhousev1.SettleAction_SETTLE_ACTION_ACCEPT}
			req.Settlements = append(req.Settlements, accept)
		}
	})
	if len(req.GetSettlements()) > 0 {
		_, err = n.Settle(ctx, req)
	}
	return err
}
