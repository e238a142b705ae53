package demo

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// Queue is the queue that sends the emails.
const Queue = "mailer"

const (
	emailsTopic     = "emails"
	deadEmailsTopic = "emails-dead"
	// failingDomain has a mail server that never responds.
	failingDomain = "@down.example"
	reminderDelay = 2 * time.Minute
	// With these values, the mailer falls behind at the peaks of the topic's rate, and catches up in between.
	mailerConcurrency = 2
	sendTime          = 1800 * time.Millisecond
)

var (
	deadEmailsConfig = map[string]string{"retention.ms": "3600000", "queue.retention.ms": "3600000", "errors.deadletterqueue.group.enable": "true"}
	queueConfig      = map[string]string{
		"share.delivery.count.limit": "3", "share.retry.backoff.ms": "10000", "share.delay.enable": "true", "share.ordering": "key",
		"errors.deadletterqueue.topic.name": deadEmailsTopic, "errors.deadletterqueue.copy.record.enable": "true",
	}
)

// email returns a job whose key is the recipient. The unusual jobs come first, so that a new demo soon shows every state.
func (g *generator) email(at time.Time) *client.Record {
	const cycle = 60
	r, n := new(client.Record), g.emails
	g.emails++
	to, template := fmt.Sprintf("customer-%d@mail.example", 100+rand.N(900)), pick("receipt", "receipt", "shipped")
	switch {
	case n%cycle == 0:
		to = "no address"
	case n%cycle <= 3: // One of these waits for its retries, and blocks the others.
		to = fmt.Sprintf("customer-%d%s", 100+n/cycle%900, failingDomain)
	case n%10 == 4:
		template, r.Headers = "reminder", []client.Header{client.DeliverAt(at.Add(reminderDelay))}
	}
	r.Key, r.Value = []byte(to), fmt.Appendf(nil, `{"to":%q,"template":%q,"order":"order-%d"}`, to, template, firstOrder+max(g.orders-1, 0))
	return r
}

// sendError returns why an email to the recipient fails, or nil.
func sendError(to []byte) error {
	switch {
	case !bytes.ContainsRune(to, '@'):
		return client.Reject(errors.New("invalid address"))
	case bytes.HasSuffix(to, []byte(failingDomain)):
		return errors.New("the mail server did not respond")
	default:
		return nil
	}
}

// runMailer works on the queue until ctx is done or the queue is deleted.
func (w *Workload) runMailer(ctx context.Context) error {
	cfg := w.cfg
	cfg.ClientID = Queue + "-1"
	cl, err := client.New(cfg)
	if err != nil {
		return err
	}
	defer func() { _ = cl.Close() }() // the worker has stopped
	worker, err := client.NewWorker(cl, client.WorkerConfig{
		Queue: Queue, Name: cfg.ClientID, Concurrency: mailerConcurrency, ShutdownTimeout: closeTimeout,
	})
	if err != nil {
		return err
	}
	for reported := false; ; { // A new or upgraded cluster may not support queues yet.
		err := w.createQueue(ctx)
		if err == nil || errors.Is(err, client.ErrQueueExists) {
			break
		}
		if !reported && ctx.Err() == nil && !errors.Is(err, client.ErrFeatureLevelTooLow) {
			w.logf("demo: failed to create queue %s; retrying: %v", Queue, err)
			reported = true
		}
		if err := pause.For(ctx, produceInterval); err != nil {
			return err
		}
	}
	return worker.Run(ctx, func(_ context.Context, d client.Delivery) error {
		err := sendError(d.Key)
		if err == nil {
			_ = pause.For(ctx, sendTime) // The email counts as sent when the demo stops.
		}
		return err
	})
}

func (w *Workload) createQueue(ctx context.Context) error {
	admin := client.NewAdmin(w.client)
	if _, err := admin.CreateTopic(ctx, deadEmailsTopic, 1, deadEmailsConfig); err != nil && !errors.Is(err, client.ErrTopicExists) {
		return err
	}
	return admin.CreateQueue(ctx, Queue, []string{emailsTopic}, queueConfig)
}
