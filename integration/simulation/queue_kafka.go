package simulation

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/streamhouse/streamhouse/integration/simulation/history"
	"github.com/streamhouse/streamhouse/integration/simulation/kafka"
)

// runKafka runs one share session after another, each on a new connection to the leader of a random partition.
func (w *worker) runKafka(ctx context.Context) error {
	for ; !w.x.stopping(ctx); think(ctx, w.r, 80*time.Millisecond) {
		c := kafka.NewClient(w.x.kafkaConfig(w.name, w.r))
		leaders, err := c.Metadata(ctx, w.x.c.Nodes[w.r.IntN(nodes)].KafkaAddr(), jobTopics...)
		if len(leaders) > 0 {
			s := &kafka.ShareSession{
				Client: c, Addr: leaders[w.r.IntN(len(leaders))].Addr, Group: w.q.Name, Member: fmt.Sprint(w.name, "-", w.x.ids.Add(1)), TopicIDs: w.x.topicIDs,
			}
			for _, l := range leaders {
				if l.Addr == s.Addr {
					s.Partitions = append(s.Partitions, l.Partition)
				}
			}
			err = w.runSession(ctx, s)
			w.x.trace.Event(w.name, "the session of %s with %s has ended: %v", s.Member, s.Addr, err)
		}
		if c.Close(ctx); errors.Is(err, kafka.ErrProtocol) || errors.Is(err, kerr.InvalidRequest) || errors.Is(err, kerr.InvalidShareSessionEpoch) {
			return err
		}
	}
	return nil
}

// runSession returns when the worker crashes, closes the session or gets an error.
func (w *worker) runSession(ctx context.Context, s *kafka.ShareSession) (err error) {
	session := new(history.ShareSession)
	var tasks []task
	var fetchErr error
	send := func(req kafka.ShareRequest, settled []task) []task {
		if err != nil {
			return nil
		}
		for _, t := range settled {
			req.Acknowledgements = append(req.Acknowledgements, kafka.Acknowledgement{Partition: t.Partition, Offset: t.Offset, Action: t.action})
		}
		op, ops := w.q.Receive(s.Member, session, w.x.sample(w.q)), w.attempt(settled)
		var resp kafka.ShareResponse
		resp, err = s.Send(ctx, req)
		for i, t := range settled {
			result, ok := resp.Acknowledged[t.Partition]
			if !ok && err == nil {
				err = fmt.Errorf("%w: the acknowledgements of %s have no result", kafka.ErrProtocol, t.Partition)
			}
			w.settled(t, ops[i], errors.Join(err, result))
		}
		if fetchErr = errors.Join(fetchErr, resp.FetchErr); err != nil || resp.FetchErr != nil {
			op.Unknown()
		}
		if err != nil {
			return nil
		}
		return w.received(op, kafkaDeliveries, resp.Deliveries)
	}
	acknowledge := func(settled []task) { send(kafka.ShareRequest{}, settled) }
	for err == nil && !w.x.stopping(ctx) {
		req := kafka.ShareRequest{Exact: w.r.IntN(2) == 0}
		req.MaxRecords, req.Wait = w.randomLimits()
		if w.x.plan.Steady {
			req.Exact, req.MaxRecords = true, 1
		}
		tasks = send(req, tasks)
		switch {
		case w.x.plan.Steady && len(tasks) > 0 && fetchErr == nil && w.r.IntN(10) > 0:
			acknowledge(tasks)
			tasks = nil
			// Most fetches are prompt, and some are too late for the records that were locked ahead.
			think(ctx, w.r, []time.Duration{1, 1, 1, 40}[w.r.IntN(4)]*time.Millisecond)
		case !w.process(ctx, tasks, acknowledge):
			return err
		case err != nil:
		case fetchErr != nil || w.r.IntN(20) == 0:
			w.q.Closing(session)
			send(kafka.ShareRequest{Close: true}, tasks[:w.r.IntN(len(tasks)+1)])
			return errors.Join(err, fetchErr)
		case len(tasks) > 0 && w.r.IntN(2) == 0:
			acknowledge(tasks)
			tasks = nil
		}
	}
	return err
}
