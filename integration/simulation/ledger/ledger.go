// Package ledger runs a queue whose topics have a short retention, get more partitions and are recreated, and checks that every
// acknowledged job is accounted for. The simulation and the combined fault test share it.
//
// Jobs are identified by their values, because offsets are reused after a recreation, and because a redrive may
// write a copy.
package ledger

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/integration/simulation/history"
)

// The names of the queue and its topics. GrowingTopic gets more partitions, and RecreatedTopic is deleted and created again.
const (
	Queue          = "ledger"
	GrowingTopic   = "ledger-growing"
	RecreatedTopic = "ledger-recreated"
	LettersTopic   = "ledger-letters"
)

const (
	tenantHeader = "tenant"
	retention    = time.Second
	// parkTime outlasts every run.
	parkTime = 12 * time.Hour
)

// Config configures a Ledger.
type Config struct {
	// Conn returns a connection to any node.
	Conn func() grpc.ClientConnInterface
	// Delay returns how long a job that is written or released now should wait.
	Delay func() time.Duration
	// Ordered enables order by key.
	Ordered bool
	// Automatic replaces LettersTopic with the automatic dead-letter topics, which have the short retention too.
	Automatic bool
	// RetainsBacklog means that retention must keep all unsettled jobs, and not only those that wait.
	RetainsBacklog bool
	Logf           func(format string, args ...any)
}

// Ledger has the operations of a writer, a worker and an operator, and records their results. Each operation makes one attempt.
// It is safe for concurrent use, but Write, Park and Recreate must not overlap.
type Ledger struct {
	cfg Config

	mu sync.Mutex
	book
	// subscribed has the topic incarnations that the queue is known to consume in this recovery epoch.
	subscribed map[string]bool
	// finishing makes the worker accept everything.
	finishing bool
	// settling counts the settlements that a node may have applied, but whose results are not recorded yet.
	settling int
}

// New returns a Ledger whose queue does not exist yet.
func New(cfg Config) *Ledger {
	return &Ledger{cfg: cfg, book: book{byValue: make(map[string]*job)}, subscribed: make(map[string]bool)}
}

func (l *Ledger) update(f func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f()
}

// node has the services of one node.
type node struct {
	streamhousev1.StreamHouseServiceClient
	streamhousev1.QueueServiceClient
}

func (l *Ledger) anyNode() node {
	conn := l.cfg.Conn()
	return node{streamhousev1.NewStreamHouseServiceClient(conn), streamhousev1.NewQueueServiceClient(conn)}
}

func ignoreExists(err error) error {
	if status.Code(err) == codes.AlreadyExists {
		return nil
	}
	return err
}

func (n node) createTopic(ctx context.Context, topic string) error {
	config := map[string]string{fsm.ConfigRetentionMs: strconv.FormatInt(retention.Milliseconds(), 10)}
	if topic == LettersTopic {
		config = map[string]string{fsm.ConfigDeadLetters: "true"}
	}
	_, err := n.CreateTopic(ctx, &streamhousev1.CreateTopicRequest{Name: topic, Partitions: 1, Config: config})
	return ignoreExists(err)
}

// Create creates the topics and the queue. Its delivery limit is too high for faults to reach, so only a rejection makes a letter.
func (l *Ledger) Create(ctx context.Context) error {
	n := l.anyNode()
	for _, topic := range []string{GrowingTopic, RecreatedTopic, LettersTopic} {
		if err := n.createTopic(ctx, topic); err != nil {
			return fmt.Errorf("create topic %s: %w", topic, err)
		}
	}
	config := map[string]string{
		groupconfig.LockDurationMs: "1000", groupconfig.DeliveryLimit: "1000", groupconfig.DelayEnable: "true", groupconfig.BackoffMs: "0",
	}
	if !l.cfg.Automatic {
		config[groupconfig.DeadLetterTopic], config[groupconfig.DeadLetterCopy] = LettersTopic, "true"
	}
	config[groupconfig.BacklogRetain] = strconv.FormatBool(l.cfg.RetainsBacklog)
	if l.cfg.Ordered {
		config[groupconfig.Ordering] = "key"
	}
	_, err := n.CreateQueue(ctx, &streamhousev1.CreateQueueRequest{Name: Queue, Topics: []string{GrowingTopic, RecreatedTopic}, Config: config})
	return ignoreExists(err)
}

// locate returns the incarnation of a topic and its number of partitions, once the queue consumes it. It creates a topic that
// was deleted. The node's view includes the result afterward.
func (l *Ledger) locate(ctx context.Context, n node, topic string) (incarnation string, partitions int, _ error) {
	resp, err := n.GetTopic(ctx, &streamhousev1.GetTopicRequest{Name: topic})
	if status.Code(err) == codes.NotFound {
		return "", 0, errors.Join(err, n.createTopic(ctx, topic))
	} else if err != nil {
		return "", 0, err
	}
	incarnation, known := string(resp.GetTopic().GetUuid()), false
	if l.update(func() { known = l.subscribed[incarnation] }); !known {
		q, err := n.DescribeQueue(ctx, &streamhousev1.DescribeQueueRequest{Name: Queue})
		if !slices.ContainsFunc(q.GetPartitions(), func(p *streamhousev1.QueuePartition) bool { return p.GetTopic() == topic }) {
			return "", 0, errors.Join(fmt.Errorf("the queue does not consume topic %s", topic), err)
		}
		l.update(func() { l.subscribed[incarnation] = true })
	}
	return incarnation, len(resp.GetTopic().GetPartitions()), nil
}

// Write writes a batch of random jobs. Few jobs of RecreatedTopic wait, so that retention also removes unsettled jobs and the
// originals of letters.
func (l *Ledger) Write(ctx context.Context, r *rand.Rand) error {
	topic, fates := GrowingTopic, []fate{plain, plain, plain, delayed, retried, rejected}
	if r.IntN(2) == 0 {
		if topic = RecreatedTopic; r.IntN(8) > 0 {
			fates = []fate{plain, plain, rejected}
		}
	}
	var batch []*job
	for range 1 + r.IntN(3) {
		batch = append(batch, &job{fate: fates[r.IntN(len(fates))], key: fmt.Sprint("k", r.IntN(20))})
	}
	return l.write(ctx, topic, r.Int(), batch)
}

func (l *Ledger) write(ctx context.Context, topic string, random int, batch []*job) error {
	n := l.anyNode()
	incarnation, partitions, err := l.locate(ctx, n, topic)
	if err != nil {
		return err
	}
	p := history.Partition{Topic: topic, Number: int32(random % partitions)}
	req := &streamhousev1.ProduceBatchRequest{Topic: topic, Partition: &p.Number}
	for _, j := range batch {
		j.partition, j.incarnation = p, incarnation
		l.update(func() { l.add(j) })
		record := j.record()
		if j.fate == delayed {
			j.due = time.Now().Add(l.cfg.Delay())
			record.Headers = append(record.Headers, &streamhousev1.Header{Key: "streamhouse-deliver-at", Value: strconv.AppendInt(nil, j.due.UnixMilli(), 10)})
		}
		req.Records = append(req.Records, record)
	}
	resp, err := n.ProduceBatch(ctx, req)
	if l.cfg.Logf("write %v to %s: %v, %v", batch, p, resp, err); err != nil {
		return err
	}
	l.update(func() {
		for i, j := range batch {
			j.acknowledged, j.offset = true, resp.GetBatches()[0].GetBaseOffset()+int64(i)
			j.waits = j.waits || l.cfg.RetainsBacklog || j.due.After(time.Now().Add(time.Millisecond))
		}
	})
	return nil
}

// Park writes a job that waits for its retry until the next recovery, followed by plain ones, and works on them. All work up to
// then counts as old, so the caller must leave the time for a save and a metadata backup before it recovers the cluster.
func (l *Ledger) Park(ctx context.Context) error {
	batch := []*job{{fate: parked, key: "parked"}, {key: "a"}, {key: "b"}, {key: "c"}}
	if err := l.write(ctx, GrowingTopic, 0, batch); err != nil {
		return err
	}
	for done := false; !done; {
		if err := l.Work(ctx); err != nil {
			return err
		}
		l.update(func() {
			done = batch[0].retrying && !slices.ContainsFunc(batch[1:], func(j *job) bool { return j.acceptedAt.IsZero() })
		})
	}
	l.update(l.age)
	return nil
}

// Work receives jobs, and settles them according to their fates.
func (l *Ledger) Work(ctx context.Context) error {
	n, begin := l.anyNode(), time.Now()
	resp, err := n.Receive(ctx, &streamhousev1.ReceiveRequest{Queue: Queue, MaxRecords: 100, MaxWaitMs: 300})
	if len(resp.GetDeliveries()) == 0 {
		return err
	}
	req, jobs := &streamhousev1.SettleRequest{Queue: Queue}, []*job{}
	defer l.update(func() { l.settling-- })
	l.update(func() {
		l.settling++
		for _, d := range resp.GetDeliveries() {
			if j := l.deliver(d.GetTopic(), d.GetRecord(), begin); j != nil {
				jobs, req.Settlements = append(jobs, j), append(req.Settlements, l.decideLocked(j, d.GetReceipt()))
			}
		}
	})
	settled, err := n.Settle(ctx, req)
	for i, j := range jobs {
		var result *streamhousev1.SettleResult
		if err == nil {
			result = settled.GetResults()[i]
		}
		action := req.GetSettlements()[i].GetAction()
		l.cfg.Logf("%s %s: %v, %v", action, j, result, err)
		l.update(func() { j.settle(action, result) })
	}
	return err
}

func (l *Ledger) decideLocked(j *job, receipt string) *streamhousev1.Settlement {
	s := &streamhousev1.Settlement{Receipt: receipt, Action: streamhousev1.SettleAction_SETTLE_ACTION_ACCEPT}
	switch first := j.deliveries == 1; {
	case l.finishing:
	case j.fate == parked && j.epoch == l.epoch:
		s.Action, s.DelayMs = streamhousev1.SettleAction_SETTLE_ACTION_RELEASE, new(parkTime.Milliseconds())
	case j.fate == retried && first:
		s.Action, s.DelayMs = streamhousev1.SettleAction_SETTLE_ACTION_RELEASE, new(max(l.cfg.Delay().Milliseconds(), 1))
	case j.fate == rejected && first:
		s.Action, j.mayBeDead = streamhousev1.SettleAction_SETTLE_ACTION_REJECT, true
	}
	return s
}

// Recreate deletes RecreatedTopic, and creates it again. The workers make the queue consume the new topic.
func (l *Ledger) Recreate(ctx context.Context) error {
	l.update(func() { l.recreated = true })
	n := l.anyNode()
	_, err := n.DeleteTopic(ctx, &streamhousev1.DeleteTopicRequest{Name: RecreatedTopic})
	if l.cfg.Logf("delete %s: %v", RecreatedTopic, err); err != nil && status.Code(err) != codes.NotFound {
		return err
	}
	return n.createTopic(ctx, RecreatedTopic)
}

// Grow adds partitions to GrowingTopic. An ordered queue may make the cluster reject that.
func (l *Ledger) Grow(ctx context.Context, partitions int32) error {
	_, err := l.anyNode().AlterTopic(ctx, &streamhousev1.AlterTopicRequest{Name: GrowingTopic, Partitions: partitions})
	l.cfg.Logf("give %s %d partitions: %v", GrowingTopic, partitions, err)
	return err
}

// Redrive redrives the letters.
func (l *Ledger) Redrive(ctx context.Context) error {
	l.update(func() { l.redrivenEarly = l.redrivenEarly || !l.finishing })
	n := l.anyNode()
	for req := (&streamhousev1.RedriveQueueRequest{Name: Queue}); ; {
		resp, err := n.RedriveQueue(ctx, req)
		if l.cfg.Logf("redrive: %v, %v", resp, err); err != nil {
			return err
		}
		l.update(func() { l.totals.Copied += int(resp.GetCopied()) })
		if req.PageToken = resp.GetNextPageToken(); req.GetPageToken() == "" {
			return nil
		}
	}
}

// Recover records a recovery that has kept the records below ends, or all records if ends is nil. No operation may be in flight.
func (l *Ledger) Recover(ends map[history.Partition]int64) {
	l.update(func() {
		clear(l.subscribed)
		l.recover(ends)
	})
}
