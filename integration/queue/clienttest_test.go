//go:build nightly

package queue_test

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/client/clienttest"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
)

// Applications test their handlers against clienttest, so the same random requests must have the same results there.
func TestClienttestAgreesWithServer(t *testing.T) {
	server := startCalmCluster(t)
	fake, err := client.New(client.Config{Addrs: []string{clienttest.New().Start(t).Addr()}})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, fake.Close()) })
	for seed := range uint64(8) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			want, got := newQueueUser(t, server.native, seed), newQueueUser(t, fake, seed)
			got.start = want.start
			for range 150 {
				step := want.step()
				t.Log(step)
				require.Equal(t, step, got.step())
				require.Equal(t, want.state(), got.state())
			}
			require.Equal(t, want.letters(), got.letters())
		})
	}
}

// queueUser sends random requests about one queue. No lock or delay is short enough to end.
type queueUser struct {
	t          *testing.T
	c          *client.Client
	admin      *client.Admin
	producer   *client.Producer
	name       string
	rng        *rand.Rand
	start      time.Time // Due times are relative to it, because letters include them.
	deliveries []client.Delivery
}

func newQueueUser(t *testing.T, c *client.Client, seed uint64) *queueUser {
	t.Helper()
	u := &queueUser{t: t, c: c, admin: client.NewAdmin(c), name: fmt.Sprint("q", seed), rng: rand.New(rand.NewPCG(seed, 0)), start: time.Now()}
	_, err := u.admin.CreateTopic(t.Context(), u.name, 1, nil)
	require.NoError(t, err)
	_, err = u.admin.CreateTopic(t.Context(), u.name+"-dead", 1, map[string]string{fsm.ConfigDeadLetters: "true"})
	require.NoError(t, err)
	require.NoError(t, u.admin.CreateQueue(t.Context(), u.name, []string{u.name}, map[string]string{
		groupconfig.LockDurationMs: "3600000", groupconfig.DeliveryLimit: "2", groupconfig.DeadLetterTopic: u.name + "-dead",
		groupconfig.Ordering: []string{"key", "none"}[seed&1], groupconfig.BackoffMs: []string{"0", "3600000"}[seed>>1&1],
		groupconfig.DelayEnable: fmt.Sprint(seed < 6), groupconfig.DeadLetterCopy: fmt.Sprint(seed < 4), groupconfig.RenewEnable: fmt.Sprint(seed != 3),
	}))
	u.producer, err = client.NewProducer(c, client.ProducerConfig{})
	require.NoError(t, err)
	return u
}

// step changes the queue, receives all that is ready, and describes the results.
func (u *queueUser) step() string {
	text, first := u.change(), len(u.deliveries)
	for ctx, more := callContext(u.t), true; more; {
		got, err := u.c.Receive(ctx, u.name, client.ReceiveOptions{MaxRecords: 100, Worker: "w"})
		require.NoError(u.t, err)
		u.deliveries = append(u.deliveries, got...)
		q, err := u.admin.DescribeQueue(u.t.Context(), u.name)
		require.NoError(u.t, err)
		more = q.Counts.Ready+q.Counts.Dead > 0 || q.UnavailablePartitions > 0
	}
	slices.SortFunc(u.deliveries[first:], func(a, b client.Delivery) int { return cmp.Compare(a.Offset, b.Offset) })
	for _, d := range u.deliveries[first:] {
		text += fmt.Sprintf(", delivery %d of offset %d", d.DeliveryCount, d.Offset)
	}
	return text
}

func (u *queueUser) change() string {
	ctx := u.t.Context()
	switch n := u.rng.IntN(100); {
	case n < 30 || len(u.deliveries) == 0:
		r := &client.Record{Topic: u.name, Key: [][]byte{nil, nil, {}, {'a'}, {'b'}, {'c'}}[u.rng.IntN(6)], Value: fmt.Append(nil, n)}
		if n < 6 {
			r.Headers = []client.Header{client.DeliverAt(u.start.Add(time.Duration(2*n-7) * time.Hour))}
		}
		require.NoError(u.t, u.producer.ProduceSync(ctx, r))
		return fmt.Sprintf("produce key %#v at %d", r.Key, r.Offset)
	case n < 35:
		res, err := u.admin.RedriveQueue(ctx, u.name)
		return fmt.Sprintf("redrive: %+v %v", res, err)
	case n < 37:
		res, err := u.admin.ResetQueue(ctx, u.name, client.QueueReset{To: client.AtOffset(u.deliveries[u.rng.IntN(len(u.deliveries))].Offset)})
		return fmt.Sprintf("reset: %#v %v", res, err)
	}
	d := u.deliveries[max(len(u.deliveries)-1-u.rng.IntN(4), 0)]
	actions := []client.SettleAction{client.SettleAccept, client.SettleRelease, client.SettleRelease, client.SettleReject, client.SettleRenew}
	s := client.Settlement{Receipt: d.Receipt, Action: actions[u.rng.IntN(len(actions))]}
	if s.Action == client.SettleRelease && u.rng.IntN(2) == 0 {
		s.Delay = new(time.Duration)
	}
	results, err := u.c.Settle(ctx, u.name, s)
	require.NoError(u.t, err)
	text := fmt.Sprintf("%s delivery %d of offset %d: ", s.Action, d.DeliveryCount, d.Offset)
	if e, failed := errors.AsType[*client.Error](results[0].Err); failed {
		return text + string(e.Reason)
	}
	return text + "ok"
}

func (u *queueUser) state() string {
	q, err := u.admin.DescribeQueue(u.t.Context(), u.name)
	require.NoError(u.t, err)
	unsettled, err := u.admin.ListUnsettled(u.t.Context(), u.name, client.UnsettledFilter{})
	require.NoError(u.t, err)
	text := fmt.Sprint(q.Configs, q.Counts, q.Partitions[0].StartOffset, q.Partitions[0].EndOffset, *cmp.Or(q.DeadLetters, new(int64(-1))))
	for _, r := range unsettled {
		text += fmt.Sprintf(", %d %s %d %q %t", r.Offset, r.State, r.DeliveryCount, r.Holder, r.Due.IsZero())
	}
	return text
}

func (u *queueUser) letters() (all []string) {
	topic := u.name + "-dead"
	ends, err := u.admin.ListOffsets(u.t.Context(), topic, client.LogEnd)
	require.NoError(u.t, err)
	require.Positive(u.t, ends[0])
	require.NoError(u.t, u.admin.CreateQueue(u.t.Context(), topic, []string{topic}, nil))
	for ctx := callContext(u.t); len(all) < int(ends[0]); {
		got, err := u.c.Receive(ctx, topic, client.ReceiveOptions{MaxRecords: 100, MaxWait: time.Second})
		require.NoError(u.t, err)
		for _, d := range got {
			// These depend on when and where the job was produced.
			varying := []string{"__dlq.original.id", "__dlq.original.timestamp", "__dlq.original.topic.id"}
			headers := slices.DeleteFunc(d.Headers, func(h client.Header) bool { return slices.Contains(varying, h.Key) })
			all = append(all, fmt.Sprintf("%q %q %q", d.Key, d.Value, headers))
		}
	}
	return all
}
