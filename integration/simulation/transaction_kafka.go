package simulation

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/streamhouse/streamhouse/integration/simulation/history"
	"github.com/streamhouse/streamhouse/integration/simulation/kafka"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// maxBlock is how long a Kafka producer retries a request.
const maxBlock = 6 * time.Second

var errAborted = errors.New("the client aborted the transaction")

// kafkaInstance is an initialized instance of a Kafka producer. It records its transactions in the history.
type kafkaInstance struct {
	*kafka.Producer
	x        *transactionRun
	client   string
	instance *history.Instance
	// broken is set once the instance must be replaced.
	broken bool
}

// kafkaTransaction is the open transaction of a kafkaInstance.
type kafkaTransaction struct {
	*history.Transaction
	by   *kafkaInstance
	name string
}

// newKafkaInstance initializes a producer, which fences the earlier instances of the client. If that fails, the instance
// is broken.
func (x *transactionRun) newKafkaInstance(ctx context.Context, client string, protocol kafka.Protocol, r *rand.Rand) *kafkaInstance {
	id := x.named(client)
	k := &kafkaInstance{
		Producer: kafka.NewProducer(x.kafkaClient(client, r), protocol, id, transactionTimeout), x: x, client: client, instance: x.h.InitTransactions(id),
	}
	ctx, cancel := context.WithTimeout(ctx, maxBlock)
	defer cancel()
	err := k.Init(ctx)
	if k.broken = err != nil; !k.broken {
		k.instance.OK()
	}
	x.trace.Event(client, "initialized %s: %v", k.Producer, err)
	return k
}

func (k *kafkaInstance) begin() *kafkaTransaction {
	t, name := k.x.begin(k.client, k.instance)
	return &kafkaTransaction{t, k, name}
}

// send writes batches until one fails.
func (t *kafkaTransaction) send(ctx context.Context, batches ...[]history.Write) error {
	ctx, cancel := context.WithTimeout(ctx, maxBlock)
	defer cancel()
	for _, batch := range batches {
		t.Write(batch...)
		base, err := t.by.Send(ctx, batch...)
		if err != nil {
			return err
		}
		t.by.x.trace.Event(t.by.client, "%s wrote %d records to %s at offset %d", t.name, len(batch), batch[0].Partition, base)
		for i, w := range batch {
			t.Stored(w.Value, base+int64(i))
		}
	}
	return nil
}

// commit requests the commit, and reports whether it was acknowledged.
func (t *kafkaTransaction) commit(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, maxBlock)
	defer cancel()
	k := t.by
	k.x.announceCommit(t.Transaction, false)
	k.x.trace.Event(k.client, "%s commits as %s", t.name, k.Producer)
	switch err := k.End(ctx, true); {
	case err == nil:
		k.x.trace.Event(k.client, "%s is committed", t.name)
		t.OK()
		return true
	case kafka.Unclear(err):
		k.x.trace.Event(k.client, "%s has an unknown outcome: %q", t.name, err)
		t.Unknown(err)
		k.broken = true
	default:
		t.abort(ctx, err)
	}
	return false
}

// abort aborts the transaction. It also starts a new epoch, unless the cause is errAborted.
func (t *kafkaTransaction) abort(ctx context.Context, cause error) {
	ctx, cancel := context.WithTimeout(ctx, maxBlock)
	defer cancel()
	k := t.by
	k.x.trace.Event(k.client, "%s aborts as %s: %q", t.name, k.Producer, cause)
	t.Fail(cause)
	if !errors.Is(cause, errAborted) || k.End(ctx, false) != nil {
		k.broken = k.Recover(ctx) != nil
	}
}

// kafkaWriter returns a client that writes transactions with random fates.
func (x *transactionRun) kafkaWriter(protocol kafka.Protocol) func(context.Context, string, *rand.Rand) error {
	return func(ctx context.Context, client string, r *rand.Rand) error {
		w := &kafkaWriter{x: x, r: r, reader: x.kafkaClient(client, r), current: x.newKafkaInstance(ctx, client, protocol, r)}
		for x.writing(ctx) {
			if w.current.broken {
				if w.zombie == nil || w.zombie.by != w.current {
					w.current.Close(ctx)
				}
				w.current = x.newKafkaInstance(ctx, client, protocol, r)
				continue
			}
			w.transact(ctx)
			think(ctx, r, time.Duration(r.IntN(2))*500*time.Millisecond+1) // every other transaction follows immediately
		}
		w.finish(ctx)
		return nil
	}
}

// kafkaWriter is the state of a writer, across its instances.
type kafkaWriter struct {
	x       *transactionRun
	r       *rand.Rand
	reader  *kafka.Client
	current *kafkaInstance
	// zombie is the open transaction of a stalled instance. It resumes during the next transaction of its successor.
	zombie *kafkaTransaction
}

func (w *kafkaWriter) transact(ctx context.Context) {
	t := w.current.begin()
	if err := w.write(ctx, t); err != nil {
		t.abort(ctx, err)
		return
	}
	switch n := w.r.IntN(100); {
	case n < 22:
		t.abort(ctx, errAborted)
	case n < 28: // the instance stalls and is replaced
		w.zombie, w.current.broken = t, true
	case n < 31: // the instance crashes
		w.current.broken = true
	case n < 37: // the instance crashes during the commit
		crashCtx, cancel := context.WithTimeout(ctx, time.Duration(w.r.Int64N(int64(3*time.Millisecond))))
		defer cancel()
		t.commit(crashCtx)
	case n < 39: // the commit races with the timeout
		_ = pause.For(ctx, transactionTimeout+time.Duration(w.r.Int64N(int64(700*time.Millisecond))))
		t.commit(ctx)
	default:
		t.commit(ctx)
	}
}

// write sends the batches of a transaction. Between them, the transaction may read, and it may stay open for so long that
// uploads pass its records.
func (w *kafkaWriter) write(ctx context.Context, t *kafkaTransaction) error {
	if w.r.IntN(20) == 0 { // the delivery timeout expires while a write is in flight
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Duration(w.r.Int64N(int64(10*time.Millisecond))))
		defer cancel()
	}
	for _, batch := range randomWrites(w.r, t.name) {
		if w.r.IntN(4) == 0 && len(batch) > 1 {
			if err := t.send(ctx, batch[:1]); err != nil {
				return err
			}
			batch = batch[1:]
		}
		if err := t.send(ctx, batch); err != nil {
			return err
		}
		switch w.r.IntN(10) {
		case 0:
			think(ctx, w.r, 250*time.Millisecond)
		case 1:
			page, _ := w.x.fetch(ctx, w.reader, "", orders[w.r.IntN(len(orders))], 0, pageBytes) // the history records the outcome
			t.Read(page.Records...)
		}
	}
	w.resumeZombie(ctx)
	return nil
}

func (w *kafkaWriter) resumeZombie(ctx context.Context) {
	t := w.zombie
	if t == nil {
		return
	}
	w.zombie = nil
	if w.r.IntN(2) == 0 && t.send(ctx, randomWrites(w.r, t.name+"z")[0]) != nil {
		t.abort(ctx, errors.New("the write of a zombie failed"))
	} else {
		w.x.count(zombieCommits)
		t.commit(ctx)
	}
	// A zombie that has started a new epoch must not be able to use it.
	if k := t.by; !k.broken || k.Init(ctx) == nil {
		k.attempt(ctx, w.r)
	}
	t.by.Close(ctx)
}

// attempt tries to commit a transaction, although the instance is fenced.
func (k *kafkaInstance) attempt(ctx context.Context, r *rand.Rand) {
	t := k.begin()
	k.x.count(zombieCommits)
	if err := t.send(ctx, randomWrites(r, t.name)...); err != nil {
		t.Fail(err)
		return
	}
	t.commit(ctx)
}

// finish closes the writer. It sometimes leaves a transaction open, which only its timeout can end.
func (w *kafkaWriter) finish(ctx context.Context) {
	k := w.current
	if ctx.Err() == nil && !k.broken && w.r.IntN(8) == 0 {
		t := k.begin()
		_ = t.send(ctx, randomWrites(w.r, t.name)...) // the transaction is abandoned in any case
	}
	if w.zombie != nil {
		w.zombie.by.Close(ctx)
	}
	w.reader.Close(ctx)
	k.Close(ctx)
	w.x.survive(func(ctx context.Context) {
		defer k.Close(ctx)
		k.attempt(ctx, w.r)
	})
}

// abortBurst exceeds the number of aborted ranges that a partition keeps after their upload.
const abortBurst = 135

// abortRepeatedly aborts abortBurst transactions in one partition as fast as possible.
func (x *transactionRun) abortRepeatedly(ctx context.Context, client string, r *rand.Rand) error {
	_ = pause.For(ctx, x.plan.Duration/4) // the older ranges, which the burst displaces, belong to the other writers
	k := x.newKafkaInstance(ctx, client, kafka.V2, r)
	for n := 0; n < abortBurst && x.writing(ctx); n++ {
		if k.broken {
			k.Close(ctx)
			k = x.newKafkaInstance(ctx, client, kafka.V2, r)
			continue
		}
		t := k.begin()
		t.abort(ctx, errors.Join(errAborted, t.send(ctx, []history.Write{{Partition: orders[0], Key: "k", Value: t.name}})))
	}
	k.Close(ctx)
	return nil
}
