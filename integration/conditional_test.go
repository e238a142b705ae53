package integration_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
)

const raceTopic = "race"

// conditionalWriter writes values at an expected offset of partition 0, and retries until it knows the outcome. It
// returns false after a conflict.
type conditionalWriter func(ctx context.Context, expected int64, values []string) (won bool, err error)

// offsetRace records the outcomes of writers that compete for the end of one partition.
type offsetRace struct {
	mu       sync.Mutex
	end      int64            // the highest log end offset that a winner has reported
	winners  map[int64]string // values by offset
	failures []error

	wins, conflicts [3]atomic.Int64 // by API
}

// run competes until stop is closed.
func (r *offsetRace) run(ctx context.Context, stop <-chan struct{}, writer, api, maxRecords int, write conditionalWriter) {
	for attempt := 0; ; attempt++ {
		r.mu.Lock()
		expected := r.end
		r.mu.Unlock()
		select { // the pause lets other writers pick the same offset
		case <-stop:
			return
		case <-time.After(rand.N(300 * time.Millisecond)):
		}
		values := make([]string, 1+rand.N(maxRecords))
		for i := range values {
			values[i] = fmt.Sprintf("%d-%d-%d", writer, attempt, i)
		}
		won, err := write(ctx, expected, values)
		switch {
		case err != nil:
			r.mu.Lock()
			r.failures = append(r.failures, fmt.Errorf("writer %d at offset %d: %w", writer, expected, err))
			r.mu.Unlock()
			return
		case won:
			r.recordWin(expected, values)
			r.wins[api].Add(1)
		default:
			r.conflicts[api].Add(1)
		}
	}
}

func (r *offsetRace) recordWin(base int64, values []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i, value := range values {
		offset := base + int64(i)
		if other, taken := r.winners[offset]; taken {
			r.failures = append(r.failures, fmt.Errorf("both %s and %s won offset %d", other, value, offset))
		}
		r.winners[offset] = value
	}
	r.end = max(r.end, base+int64(len(values)))
}

// waitProgress waits until every API has had another win and another conflict.
func (r *offsetRace) waitProgress(t *testing.T) {
	t.Helper()
	for api := range r.wins {
		wins, conflicts := r.wins[api].Load(), r.conflicts[api].Load()
		harness.Eventually(t, syncTimeout, fmt.Sprintf("API %d has a win and a conflict", api), func(context.Context) error {
			r.mu.Lock()
			defer r.mu.Unlock()
			require.Empty(t, r.failures)
			if r.wins[api].Load() == wins || r.conflicts[api].Load() == conflicts {
				return fmt.Errorf("the writers expect offset %d", r.end)
			}
			return nil
		})
	}
}

func goWriter(cl *client.Client) conditionalWriter {
	return func(ctx context.Context, expected int64, values []string) (bool, error) {
		w := client.ConditionalWrite{Topic: raceTopic, ExpectedOffset: expected}
		for _, v := range values {
			w.Records = append(w.Records, &client.Record{Value: []byte(v)})
		}
		_, err := cl.ProduceConditional(ctx, w)
		if errors.Is(err, client.ErrOffsetConflict) {
			return false, nil
		}
		return err == nil, err
	}
}

// httpWriter repeats every request that has won, as a client would whose response was lost.
func httpWriter(c *harness.Cluster, key string) conditionalWriter {
	post := func(ctx context.Context, expected int64, values []string) (won bool, err error) {
		body := `{"records":[{"value":"` + strings.Join(values, `"},{"value":"`) + `"}]}`
		path := fmt.Sprintf("/api/v1/topics/%s/records?partition=0&expected_offset=%d&idempotency_key=%s", raceTopic, expected, key)
		err = harness.Poll(ctx, func(ctx context.Context) error {
			req, err := http.NewRequestWithContext(ctx, http.MethodPost, c.Nodes[rand.N(len(c.Nodes))].URL(path), strings.NewReader(body))
			if err != nil {
				return err
			}
			res, err := harness.HTTP().Do(req)
			if err != nil {
				return err
			}
			var reply struct{ Error struct{ Reason string } }
			if err := errors.Join(json.NewDecoder(res.Body).Decode(&reply), res.Body.Close()); err != nil {
				return err
			}
			if won = res.StatusCode == http.StatusOK; won || res.StatusCode == http.StatusConflict && reply.Error.Reason == "OFFSET_CONFLICT" {
				return nil
			}
			return fmt.Errorf("status %d with reason %s", res.StatusCode, reply.Error.Reason)
		})
		return won, err
	}
	return func(ctx context.Context, expected int64, values []string) (bool, error) {
		won, err := post(ctx, expected, values)
		if !won || err != nil {
			return false, err
		}
		if won, err = post(ctx, expected, values); !won && err == nil {
			err = errors.New("the retry of a stored write is a conflict")
		}
		return won, err
	}
}

// kafkaWriter writes a single record, because the client decides which records share a batch.
func kafkaWriter(cl *kgo.Client) conditionalWriter {
	return func(ctx context.Context, expected int64, values []string) (bool, error) {
		r := &kgo.Record{Topic: raceTopic, Value: []byte(values[0]), Headers: []kgo.RecordHeader{
			{Key: "streamhouse-expected-offset", Value: strconv.AppendInt(nil, expected, 10)},
		}}
		err := cl.ProduceSync(ctx, r).FirstErr()
		if errors.Is(err, kerr.OffsetOutOfRange) {
			return false, nil
		}
		if err == nil && r.Offset != expected {
			err = fmt.Errorf("the record was acknowledged at offset %d", r.Offset)
		}
		return err == nil, err
	}
}

// Fifty writers of three APIs compete for the end of a partition while its leader is killed repeatedly. Every write
// ends as a win or a conflict, and the log must consist of exactly the wins.
func TestConditionalWritersRaceUnderKills(t *testing.T) {
	t.Parallel()
	kills := 3
	if harness.Nightly() {
		kills = 60
	}
	c := harness.NewCluster(t, harness.Options{Plaintext: true, Flags: fastUploadFlags(map[string]string{"http-api": "true"})})
	kafkaAddrs := c.ListenKafka()
	c.Start()
	c.WaitInSync(syncTimeout)
	shard := c.CreateTopic(raceTopic, 1, map[string]string{"conditional.append.enable": "true"}).GetPartitions()[0].GetShard()
	cl, err := client.New(client.Config{Addrs: []string{c.Nodes[0].GRPCAddr, c.Nodes[1].GRPCAddr, c.Nodes[2].GRPCAddr}, RequestTimeout: 2 * syncTimeout})
	require.NoError(t, err)
	defer func() { require.NoError(t, cl.Close()) }()

	race := &offsetRace{winners: make(map[int64]string)}
	ctx, cancel := context.WithCancel(t.Context())
	stop := make(chan struct{})
	var writers sync.WaitGroup
	stopWriters := sync.OnceFunc(func() { close(stop); writers.Wait() })
	defer stopWriters()
	defer cancel()
	for i := range 50 {
		api, maxRecords, write := 0, 3, goWriter(cl)
		switch i % 5 {
		case 0:
			api, write = 1, httpWriter(c, strconv.Itoa(i))
		case 1:
			api, maxRecords, write = 2, 1, kafkaWriter(newKafkaClient(t, kafkaAddrs, kgo.DialTLSConfig(nil), kgo.ProducerLinger(0)))
		}
		writers.Go(func() { race.run(ctx, stop, i, api, maxRecords, write) })
	}
	for range kills {
		race.waitProgress(t)
		leader := c.ShardLeader(shard)
		leader.Kill()
		race.waitProgress(t)
		leader.Start()
		c.WaitReady(syncTimeout)
	}
	defer time.AfterFunc(2*syncTimeout, cancel).Stop()
	stopWriters()
	require.Empty(t, race.failures)

	ends, err := c.Nodes[0].HighWatermarks(ctx, raceTopic)
	require.NoError(t, err)
	for _, n := range c.Nodes {
		log := make(map[int64]string)
		require.NoError(t, n.Read(ctx, raceTopic, 0, 0, ends[0], func(r *streamhousev1.ConsumedRecord) error {
			log[r.GetOffset()] = string(r.GetValue())
			return nil
		}))
		require.Equal(t, race.winners, log)
	}
	waitSum(t, c, "streamhouse_producer_errors_total", harness.Labels{"topic": raceTopic, "error_type": "conflict"}, func(sum float64) bool { return sum > 0 })
	for api, name := range []string{"Go", "HTTP", "Kafka"} {
		t.Logf("%s: %d wins and %d conflicts during %d kills", name, race.wins[api].Load(), race.conflicts[api].Load(), kills)
	}
}

func TestConditionalAppend(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Options{Plaintext: true, Flags: stableLeaderFlags(nil)})
	kafkaAddrs := c.ListenKafka()
	c.Start()
	c.WaitInSync(syncTimeout)

	t.Run("read and append beside transactions", func(t *testing.T) {
		c.CreateTopic("mixed", 1, nil)
		cl, err := client.New(client.Config{Addrs: []string{c.Nodes[0].GRPCAddr}})
		require.NoError(t, err)
		defer func() { require.NoError(t, cl.Close()) }()
		var seen []string
		readToEnd := func(ctx context.Context, from int64) (int64, error) {
			return cl.ReadToEnd(ctx, client.TopicPartition{Topic: "mixed"}, from, func(r client.Record) error {
				seen = append(seen, string(r.Value))
				return nil
			})
		}
		producer := newKafkaClient(t, kafkaAddrs, kgo.DialTLSConfig(nil), kgo.TransactionalID("mixed"), kgo.TransactionTimeout(5*time.Minute))
		begin := func(value string) {
			require.NoError(t, producer.BeginTransaction())
			require.NoError(t, producer.ProduceSync(callContext(t), &kgo.Record{Topic: "mixed", Value: []byte(value)}).FirstErr())
		}
		begin("committed")
		require.NoError(t, producer.EndTransaction(callContext(t), kgo.TryCommit))
		begin("aborted")
		var end int64
		harness.Eventually(t, syncTimeout, "the open transaction holds the reader back", func(ctx context.Context) error {
			ctx, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
			defer cancel()
			if end, err = readToEnd(ctx, end); err == nil || len(seen) == 0 {
				return fmt.Errorf("read %q up to offset %d", seen, end) // the node's replica may lag
			}
			return nil
		})
		require.NoError(t, producer.EndTransaction(callContext(t), kgo.TryAbort))
		harness.Eventually(t, syncTimeout, "the write succeeds", func(ctx context.Context) error {
			if end, err = readToEnd(ctx, end); err == nil {
				_, err = cl.ProduceConditional(ctx, client.ConditionalWrite{Topic: "mixed", ExpectedOffset: end, Records: []*client.Record{{}}})
			}
			return err
		})
		require.EqualValues(t, 4, end, "two records and two markers")
		require.Equal(t, []string{"committed"}, seen)
	})

	t.Run("pipelined in a stream", func(t *testing.T) {
		for i, n := range c.Nodes {
			topic := c.CreateTopic("stream-"+strconv.Itoa(i), 1, nil).GetName()
			id, err := n.InitProducer(callContext(t), &streamhousev1.InitProducerRequest{})
			require.NoError(t, err)
			stream, err := n.ProduceStream(callContext(t))
			require.NoError(t, err)
			steps := []struct {
				sequence int32
				expected int64
				want     string
			}{
				{0, 0, "stored at 0"},
				{0, 0, "duplicate at 0"},
				{1, 0, "OFFSET_CONFLICT"},
				{2, 1, "OUT_OF_ORDER_SEQUENCE"}, // its condition holds, but it follows the rejected write
				{1, 1, "stored at 1"},
			}
			for _, s := range steps {
				require.NoError(t, stream.Send(&streamhousev1.ProduceStreamRequest{Write: &streamhousev1.ProduceStreamRequest_Conditional{
					Conditional: &streamhousev1.ProduceConditionalRequest{
						Topic: topic, ExpectedOffset: s.expected, Records: []*streamhousev1.Record{{}},
						Producer: &streamhousev1.ProducerSequence{ProducerId: id.GetProducerId(), BaseSequence: s.sequence},
					},
				}}))
			}
			for _, s := range steps {
				res, err := stream.Recv()
				require.NoError(t, err)
				got := res.GetError().GetReason().Name()
				for _, b := range res.GetBatches() {
					got = fmt.Sprintf("%s at %d", map[bool]string{false: "stored", true: "duplicate"}[b.GetDuplicate()], b.GetBaseOffset())
				}
				require.Equal(t, s.want, got, res.GetError().GetMessage())
			}
		}
	})
}
