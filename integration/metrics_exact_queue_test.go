package integration_test

import (
	"slices"
	"strconv"
	"time"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// checkQueues leaves records of the queue "mailer" in every state, and lets locks of the queue "lossy" expire. It uses a
// node that must forward the requests.
func (w *workload) checkQueues(p *harness.Prometheus) {
	t, n := w.t, w.c.Others(w.c.ShardLeader(0))[0]
	queues := streamhousev1.NewQueueServiceClient(n.Conn)
	w.c.CreateTopic("jobs", 1, nil)
	createLetters := func() {
		w.c.CreateTopic("letters", 1, map[string]string{"errors.deadletterqueue.group.enable": "true"})
	}
	createLetters()
	for name, config := range map[string]map[string]string{
		"mailer": {
			groupconfig.LockDurationMs: "600000", groupconfig.Ordering: "key", groupconfig.BackoffMs: "0", groupconfig.DeadLetterTopic: "letters",
		},
		"lossy": {
			groupconfig.LockDurationMs: "1000", groupconfig.DeliveryLimit: "1", groupconfig.DelayEnable: "false", groupconfig.DeadLetterEnable: "false",
		},
	} {
		_, err := queues.CreateQueue(callContext(t), &streamhousev1.CreateQueueRequest{Name: name, Topics: []string{"jobs"}, Config: config})
		require.NoError(t, err)
	}
	_, err := w.c.ShardLeader(0).DeleteTopic(callContext(t), &streamhousev1.DeleteTopicRequest{Name: "letters"}) // Rejected records now stay dead.
	require.NoError(t, err)
	due := func(at string) *streamhousev1.Record {
		return &streamhousev1.Record{Headers: []*streamhousev1.Header{{Key: "streamhouse-deliver-at", Value: []byte(at)}}}
	}
	keyed, later := &streamhousev1.Record{Key: []byte("k")}, due(strconv.FormatInt(time.Now().Add(time.Hour).UnixMilli(), 10))
	w.write(n, &streamhousev1.ProduceBatchRequest{Topic: "jobs", Records: []*streamhousev1.Record{
		keyed, keyed, keyed, keyed, keyed, keyed, later, later, later, later, {}, {}, {}, {}, {}, {}, {}, {}, {},
	}})
	receive := func(queue string, count int) (all []*streamhousev1.Delivery) {
		for ctx := callContext(t); len(all) < count; {
			resp, err := queues.Receive(ctx, &streamhousev1.ReceiveRequest{Queue: queue, MaxRecords: int32(count - len(all)), MaxWaitMs: 1000})
			require.NoError(t, err)
			all = append(all, resp.GetDeliveries()...)
		}
		return all
	}
	w.c.CreateTopic("timers", 1, nil)
	_, err = queues.CreateQueue(callContext(t), &streamhousev1.CreateQueueRequest{
		Name: "timed", Topics: []string{"timers"}, Config: map[string]string{groupconfig.DeadLetterEnable: "false"},
	})
	require.NoError(t, err)
	w.write(n, &streamhousev1.ProduceBatchRequest{Topic: "timers", Records: []*streamhousev1.Record{due("soon"), {}}})
	_, err = queues.Settle(callContext(t), &streamhousev1.SettleRequest{Queue: "timed", Settlements: []*streamhousev1.Settlement{
		{Receipt: receive("timed", 1)[0].GetReceipt(), Action: streamhousev1.SettleAction_SETTLE_ACTION_ACCEPT},
	}})
	require.NoError(t, err)
	receive("lossy", 7)
	const accept, release = streamhousev1.SettleAction_SETTLE_ACTION_ACCEPT, streamhousev1.SettleAction_SETTLE_ACTION_RELEASE
	deliveries, settle := receive("mailer", 10), &streamhousev1.SettleRequest{Queue: "mailer"}
	for i, action := range []streamhousev1.SettleAction{
		streamhousev1.SettleAction_SETTLE_ACTION_RENEW, streamhousev1.SettleAction_SETTLE_ACTION_REJECT, release, release, accept, accept, accept, accept,
	} {
		settle.Settlements = append(settle.Settlements, &streamhousev1.Settlement{Receipt: deliveries[i].GetReceipt(), Action: action})
	}
	for range 2 { // A retry has no further outcomes.
		_, err := queues.Settle(callContext(t), settle)
		require.NoError(t, err)
	}
	_, err = queues.Receive(callContext(t), &streamhousev1.ReceiveRequest{Queue: "mailer", MaxRecords: -1})
	require.Equal(t, "INVALID_FIELD", harness.Reason(err), harness.Describe(err))

	const mailer, lossy, malformed = `queue="mailer",`, `queue="lossy",`, `queue="timed",reason="failed"`
	requireExpectations(t, p, slices.Concat(
		expectSums("streamhouse_queue_records", map[string]float64{
			mailer + `state="dead"`: 1, mailer + `state="ready"`: 2, mailer + `state="locked"`: 3, mailer + `state="delayed"`: 4, mailer + `state="blocked"`: 5,
			lossy + `state="ready"`: 12,
		}),
		expectSums("streamhouse_queue_deliveries_total", map[string]float64{mailer: 10, lossy: 7, `queue="timed",`: 1}),
		expectSums("streamhouse_queue_outcomes_total", map[string]float64{
			mailer + `outcome="accepted"`: 4, mailer + `outcome="released"`: 2, mailer + `outcome="rejected"`: 1, lossy + `outcome="expired"`: 7,
			`queue="timed",outcome="accepted"`: 1,
		}),
		expectSums("streamhouse_queue_dropped_records_total", map[string]float64{
			lossy + `reason="failed"`: 7, lossy + `reason="retention"`: 0, lossy + `reason="reset"`: 0, malformed: 1,
		}),
		expectSums("streamhouse_queue_malformed_due_times_total", map[string]float64{mailer: 0, lossy: 0, `queue="timed",`: 1}),
		expectSums("streamhouse_queue_full_partitions", map[string]float64{mailer: 0}),
		expectSums("streamhouse_queue_dead_letters_total", map[string]float64{mailer: 0}),
		[]expectation{
			{"streamhouse_queue_dead_letter_errors_total", "count(streamhouse_queue_dead_letter_errors_total > 0)", 1},
			{
				"streamhouse_queue_oldest_due_age_seconds",
				"count((streamhouse_queue_oldest_due_age_seconds > 0) < on (node) group_left () streamhouse_uptime_seconds)", 2,
			},
			{"streamhouse_consumer_records_total", `streamhouse_consumer_records_total{topic="jobs",consumer_group="mailer",node="` + n.ID + `"}`, 10},
			{"streamhouse_consumer_records_total", `sum(streamhouse_consumer_records_total{topic="jobs"})`, 17},
			{"streamhouse_consumer_errors_total", `sum(streamhouse_consumer_errors_total{consumer_group="mailer",error_type="invalid"})`, 1},
		},
	))

	_, err = queues.ResetQueue(callContext(t), &streamhousev1.ResetQueueRequest{Name: "lossy", To: &streamhousev1.ResetQueueRequest_Latest{Latest: true}})
	require.NoError(t, err)
	requireExpectations(t, p, expectSums("streamhouse_queue_dropped_records_total", map[string]float64{
		lossy + `reason="failed"`: 7, lossy + `reason="reset"`: 12, malformed: 1,
	}))

	createLetters()
	_, err = queues.DeleteQueue(callContext(t), &streamhousev1.DeleteQueueRequest{Name: "lossy"})
	require.NoError(t, err)
	p.WaitValue(scrapeTimeout, `sum(streamhouse_queue_records{state="dead"})`, 0)
	requireExpectations(t, p, expectSums("streamhouse_queue_waiting_letters", map[string]float64{mailer: 1}))
	_, err = queues.RedriveQueue(callContext(t), &streamhousev1.RedriveQueueRequest{Name: "mailer"})
	require.NoError(t, err)
	requireExpectations(t, p, slices.Concat(
		expectSums("streamhouse_queue_dead_letters_total", map[string]float64{mailer: 1}),
		expectSums("streamhouse_queue_waiting_letters", map[string]float64{mailer: 0}),
		expectSums("streamhouse_queue_requeued_records_total", map[string]float64{mailer: 1}),
		expectSums("streamhouse_queue_deliveries_total", map[string]float64{mailer: 10, `queue="timed",`: 1}), // neither the deleted queue nor the redrive
		[]expectation{
			{"streamhouse_queue_records", `sum(streamhouse_queue_records{state="ready"})`, 3},
			{"streamhouse_producer_records_total", `sum(streamhouse_producer_records_total{topic="letters"})`, 1},
		},
	))
}
