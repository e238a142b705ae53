package simulation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"google.golang.org/grpc"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/integration/simulation/disk"
	"github.com/streamhouse/streamhouse/integration/simulation/history"
	"github.com/streamhouse/streamhouse/integration/simulation/kafka"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// fenceLimit is how long a partition or a slot may stay fenced, and a move may stay open, while majorities are alive.
const fenceLimit = 15 * time.Second

// inspectResponse is a grpc.UnaryClientInterceptor that passes the errors of a nodeClient to inspectError.
func (s *sim) inspectResponse(ctx context.Context, method string, req, resp any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	err := invoke(ctx, method, req, resp, cc, opts...)
	if err != nil {
		p := history.Partition{Number: -1}
		if r, ok := req.(interface{ GetTopic() string }); ok {
			p.Topic = r.GetTopic()
		}
		if r, ok := req.(*streamhousev1.ConsumeRequest); ok && r.GetOffset() < logStartOf(err) && p.Topic != topic {
			return err // retention or compaction has removed the offset
		}
		s.inspectError(fmt.Sprintf("%s on %s", method, cc.Target()), p, err)
	}
	return err
}

// inspectError records an error that would make a real client fail, or reset its position, because of a move. The
// workload's topics are never deleted, its readers use only offsets that they have seen, and its producers skip no sequence
// numbers.
func (s *sim) inspectError(who string, p history.Partition, err error) {
	if s.mover == nil || err == nil {
		return
	}
	why := errorReason(err)
	if e, ok := errors.AsType[*client.Error](err); ok {
		why = string(e.Reason)
	}
	wrong := slices.Contains([]string{"TOPIC_NOT_FOUND", "PARTITION_NOT_FOUND", "SHARD_NOT_FOUND", "OFFSET_OUT_OF_RANGE", "OUT_OF_ORDER_SEQUENCE"}, why) ||
		errors.Is(err, kerr.UnknownTopicOrPartition) || errors.Is(err, kerr.OffsetOutOfRange) || errors.Is(err, kerr.UnknownServerError)
	if why == "MOVED" || wrong && slices.Contains(s.mover.topics, p.Topic) && !strings.Contains(who, "ScalingService") {
		s.trace.Event(who, "wrong error for %s: %v", p, err)
		s.h.WrongError(who, p, err)
	}
}

// watchEpochs records the leader epochs that a node reports to Kafka clients, until the workload stops.
func (m *mover) watchEpochs(ctx context.Context, node int, r *rand.Rand) {
	c := kafka.NewClient(m.kafkaConfig("epochs", r))
	defer c.Close(ctx)
	last := make(map[history.Partition]int32)
	for !m.stopping(ctx) {
		leaders, _ := m.fetchEpochs(ctx, c, node, false) // an error reveals no epochs
		for _, l := range leaders {
			if before, ok := last[l.Partition]; ok && before != l.Epoch {
				m.count(epochChanges)
			}
			last[l.Partition] = l.Epoch
		}
		think(ctx, r, 250*time.Millisecond)
	}
}

func (m *mover) fetchEpochs(ctx context.Context, c *kafka.Client, node int, final bool) ([]kafka.Leadership, error) {
	topics := slices.Concat(m.topics, m.reused)
	if _, ok := m.c.Metadata().Topic(temporaryTopic); ok && len(m.earlier) == 0 {
		topics = append(topics, temporaryTopic)
	}
	query := m.h.LeaderEpochs(m.c.Nodes[node].ID, final)
	leaders, err := c.Metadata(ctx, m.c.Nodes[node].KafkaAddr(), topics...)
	for _, l := range leaders {
		query.Received(l.Partition, l.Addr, l.Epoch)
	}
	return leaders, err
}

// checkHealed checks that the moves that the faults have interrupted end in time. If the plan says so, it repeats the check
// with a node that has crashed in the middle of a move and does not return.
func (m *mover) checkHealed(ctx context.Context) error {
	err := m.awaitServed(ctx)
	if err == nil && m.plan.OutlastFence {
		err = m.outlastFence(ctx)
	}
	if err != nil || !m.plan.LeaveDown {
		return err
	}
	f := &Fault{Kind: PowerCut, Random: m.rand(502).Uint64()}
	m.aimAtStep(ctx, f)
	if err := newNemesis(m.sim).crash(m.c.Nodes[f.Node], disk.LoseRandom); err != nil {
		return err
	}
	if err := m.awaitServed(ctx); err != nil {
		return fmt.Errorf("n%d is down: %w", f.Node+1, err)
	}
	return m.awaitRecovery(ctx)
}

// awaitServed waits until the moves that are open now are closed, and until the leaders have served a request for every
// partition and for the workload's slots. A shard serves no such request while it has fenced the partition or the slot.
func (m *mover) awaitServed(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, fenceLimit)
	defer cancel()
	view := m.c.Metadata()
	probes := map[string]func(context.Context) error{"the open moves": func(context.Context) error {
		if open := m.c.Metadata().OpenMoves(); len(open) > 0 && open[0].ID <= view.LastMoveID() {
			return fmt.Errorf("move %d is still open", open[0].ID)
		}
		return nil
	}}
	for t := range view.Topics() {
		for number := range int32(len(t.PartitionIDs)) {
			p := history.Partition{Topic: t.Name, Number: number}
			probes[p.String()] = func(ctx context.Context) error { return m.probePartition(ctx, p) }
		}
	}
	for _, key := range m.keys() {
		probes[fmt.Sprint("slot ", fsm.SlotOf(key))] = func(ctx context.Context) error { return m.probeSlot(ctx, key) }
	}
	var waits clientGroup
	for name, probe := range probes {
		waits.run(name, func() error { return retry(ctx, probe) })
	}
	if err := waits.await(); err != nil {
		return fmt.Errorf("not served within %s, although majorities are alive: %w", fenceLimit, err)
	}
	m.trace.Event("run", "all partitions and slots are served")
	return nil
}

// runningClient returns the client of a node that is running. The choice varies with the time.
func (m *mover) runningClient() *nodeClient {
	first := int(time.Now().UnixMicro() % nodes)
	for i := range nodes {
		if node := (first + i) % nodes; m.c.Nodes[node].Up() {
			return m.clients[node]
		}
	}
	return m.clients[first]
}

func (m *mover) probePartition(ctx context.Context, p history.Partition) error {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	_, err := m.runningClient().ListOffsets(ctx, &streamhousev1.ListOffsetsRequest{
		Topic: p.Topic, Partitions: []int32{p.Number}, Position: &streamhousev1.ListOffsetsRequest_Latest{Latest: true},
	})
	if why := errorReason(err); why == "TOPIC_NOT_FOUND" || why == "PARTITION_NOT_FOUND" {
		return nil // inspectError reports this unless the topic is one of those that are deleted
	}
	return err
}

// probeSlot reads the offsets of a group that has the same slot as a key.
func (m *mover) probeSlot(ctx context.Context, key string) error {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	_, err := m.runningClient().GetOffset(ctx, &streamhousev1.GetOffsetRequest{Group: key, Topic: m.topics[0]})
	if errorReason(err) == "GROUP_NOT_FOUND" {
		return nil
	}
	return err
}

// settle waits until the cluster has the requested shards and no longer changes, and then records the final leader epochs.
// The workload must have stopped.
func (m *mover) settle(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, recoveryTimeout)
	defer cancel()
	if err := retry(ctx, m.checkShards); err != nil {
		return fmt.Errorf("wait for the requested shards: %w", err)
	}
	if err := m.awaitServed(ctx); err != nil {
		return err
	}
	m.countClosedMoves()
	c := kafka.NewClient(m.kafkaConfig("run", m.rand(503)))
	defer c.Close(ctx)
	if err := pause.For(ctx, pollInterval); err != nil { // all nodes learn of the last move
		return err
	}
	for node := range nodes {
		err := retry(ctx, func(ctx context.Context) error {
			_, err := m.fetchEpochs(ctx, c, node, true)
			return err
		})
		if err != nil {
			return fmt.Errorf("fetch the leader epochs from n%d: %w", node+1, err)
		}
	}
	return nil
}

// checkShards returns nil if all shards are active, and their number is the requested one.
func (m *mover) checkShards(context.Context) error {
	view := m.c.Metadata()
	active, all := view.ShardsIn(fsm.ShardActive), view.ShardNumbers()
	if want := cmp.Or(int(view.Scaling().ShardTarget), len(all)); len(active) != want || len(all) != want {
		return fmt.Errorf("of the shards %v, %v are active; expected %d", all, active, want)
	}
	return nil
}
