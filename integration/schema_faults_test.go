package integration_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/schema"
	"github.com/streamhouse/streamhouse/schema/avro"
)

// numberedSchema returns the canonical text of a record whose only field is named after n. All such schemas are
// compatible with each other.
func numberedSchema(n int) string {
	return fmt.Sprintf(`{"type":"record","name":"Order","fields":[{"name":"f%d","type":"int","default":0}]}`, n)
}

// schemaRace holds what the registry has acknowledged to concurrent writers.
type schemaRace struct {
	t *testing.T
	c *harness.Cluster

	acknowledged atomic.Int64
	mu           sync.Mutex
	ids          map[string]int32                            // by text
	versions     map[string]map[string]harness.SchemaVersion // by subject and text
}

// write registers schemas until stop is done. Other writers register the same ones at about the same time, in the same
// and in other subjects.
func (r *schemaRace) write(stop context.Context) {
	for stop.Err() == nil {
		subject, text := fmt.Sprint("race-", rand.N(5)), numberedSchema(int(r.acknowledged.Load())/10+rand.N(5))
		var v harness.SchemaVersion
		ctx, cancel := context.WithTimeout(context.WithoutCancel(stop), syncTimeout) // every registration needs its outcome
		err := harness.Poll(ctx, func(ctx context.Context) (err error) {
			v, err = r.c.Nodes[rand.N(len(r.c.Nodes))].RegisterAvro(ctx, subject, text)
			r.checkRetryable(err)
			return err
		})
		if err == nil {
			r.record(subject, text, v)
			err = harness.Poll(ctx, func(ctx context.Context) error {
				got, err := r.c.Nodes[rand.N(len(r.c.Nodes))].SchemaByID(ctx, v.ID)
				r.checkRetryable(err)
				assert.True(r.t, err != nil || got == text, "ID %d is %s; expected %s", v.ID, got, text)
				return err
			})
		}
		cancel()
		if err != nil {
			r.t.Errorf("register and fetch %s: %v", text, err)
			return
		}
		_ = pause.For(stop, 100*time.Millisecond) // leaves processor time to the other tests
	}
}

// checkRetryable fails the test for a response after which a client would give up, such as 404 for a new ID.
func (r *schemaRace) checkRetryable(err error) {
	if rejection, ok := errors.AsType[*harness.RegistryError](err); ok {
		assert.GreaterOrEqual(r.t, rejection.Code, 50000, rejection.Message)
	}
}

func (r *schemaRace) record(subject, text string, v harness.SchemaVersion) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.versions[subject] == nil {
		r.versions[subject] = make(map[string]harness.SchemaVersion)
	}
	if earlier, ok := r.versions[subject][text]; ok {
		assert.Equal(r.t, earlier, v)
	}
	if id, ok := r.ids[text]; ok {
		assert.Equal(r.t, id, v.ID, text)
	}
	r.versions[subject][text], r.ids[text] = v, v.ID
	r.acknowledged.Add(1)
}

func (r *schemaRace) awaitProgress() {
	r.t.Helper()
	want := r.acknowledged.Load() + 100
	harness.Eventually(r.t, syncTimeout, "registrations succeed", func(context.Context) error {
		if got := r.acknowledged.Load(); got < want {
			return fmt.Errorf("%d of %d are acknowledged", got, want)
		}
		return nil
	})
}

// Fifty writers register schemas through three nodes while the metadata leader is killed again and again. Each schema
// gets one ID, and the versions of each subject have no gaps.
func TestSchemaWritersRaceUnderKills(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{Plaintext: true, Flags: map[string]string{"http-api": "true"}})
	r := &schemaRace{t: t, c: c, ids: make(map[string]int32), versions: make(map[string]map[string]harness.SchemaVersion)}
	stop, cancel := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	defer writers.Wait()
	defer cancel()
	for range 50 {
		writers.Go(func() { r.write(stop) })
	}
	kills := 2
	if harness.Nightly() {
		kills = 20
	}
	for range kills {
		r.awaitProgress()
		leader := c.MetadataLeader()
		leader.Kill()
		r.awaitProgress()
		leader.Start()
		c.WaitReady(syncTimeout)
	}
	cancel()
	writers.Wait()

	texts := make(map[int32]bool)
	for _, id := range r.ids {
		require.False(t, texts[id], "ID %d has two meanings", id)
		require.LessOrEqual(t, int(id), len(r.ids), "an ID was assigned that no writer received")
		texts[id] = true
	}
	for _, n := range c.Nodes {
		for subject, acknowledged := range r.versions {
			var all []harness.SchemaVersion
			harness.Eventually(t, syncTimeout, "the node lists the versions", func(ctx context.Context) error {
				return n.CallRegistry(ctx, http.MethodGet, "/schemas?subjectPrefix="+subject, nil, &all)
			})
			require.Len(t, all, len(acknowledged))
			for i, v := range all {
				require.Equal(t, []int32{int32(i + 1), acknowledged[v.Schema].Version, r.ids[v.Schema]}, []int32{v.Version, v.Version, v.ID})
			}
		}
	}
	t.Logf("%d kills, %d registrations, %d schemas", kills, r.acknowledged.Load(), len(r.ids))
}

// All disks are lost while the object store accepts records but no schemas. Every record that the recovery finds can be
// decoded, and the ID of the lost schema is not assigned again.
func TestRecoveredRecordsHaveTheirSchemas(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{Plaintext: true, Flags: fastUploadFlags(map[string]string{"http-api": "true"})})
	c.CreateTopic("orders", 1, nil)
	register := func(n int) (v harness.SchemaVersion) {
		t.Helper()
		harness.Eventually(t, syncTimeout, "the schema is registered", func(ctx context.Context) (err error) {
			v, err = c.Nodes[n%len(c.Nodes)].RegisterAvro(ctx, "orders-value", numberedSchema(n))
			return err
		})
		return v
	}
	writeDurable := func(id int32, timeout time.Duration) error {
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		defer cancel()
		return harness.Retry(ctx, c.Clients(), func(ctx context.Context, cl *harness.Client) error {
			_, err := cl.ProduceBatch(ctx, &streamhousev1.ProduceBatchRequest{
				Topic: "orders", Partition: new(int32), Acks: streamhousev1.Acks_ACKS_DURABLE, Records: []*streamhousev1.Record{{Value: schema.Frame(id, []byte{14})}},
			})
			return err
		})
	}
	acknowledged := make(map[string]bool)
	c.Proxy.Inject(harness.ProxyFault{Key: "/schemas/", Delay: 300 * time.Millisecond})
	for n := range 3 {
		require.NoError(t, writeDurable(register(n).ID, syncTimeout))
		acknowledged[fmt.Sprintf(`{"f%d":7}`, n)] = true
	}

	c.Proxy.Heal()
	c.Proxy.Inject(harness.ProxyFault{Key: "/schemas/", Status: http.StatusServiceUnavailable})
	lost := register(3)
	if writeDurable(lost.ID, 3*time.Second) == nil {
		acknowledged[`{"f3":7}`] = true
	}
	waitSum(t, c, "streamhouse_schema_unsaved_seconds", nil, func(sum float64) bool { return sum > 0 })
	wipeAll(c)
	c.Proxy.Heal()
	_, _, err := runRecover(t, c, "--execute")
	require.NoError(t, err)
	c.Start()
	c.WaitInSync(syncTimeout)

	n := c.Nodes[1]
	ends, err := n.HighWatermarks(callContext(t), "orders")
	require.NoError(t, err)
	decoded := make(map[string]bool)
	require.NoError(t, n.Read(callContext(t), "orders", 0, 0, ends[0], func(r *streamhousev1.ConsumedRecord) error {
		id, payload, err := schema.Split(r.GetValue(), nil)
		require.NoError(t, err)
		text, err := n.SchemaByID(callContext(t), id.ID)
		require.NoError(t, err, "the record at offset %d has no schema", r.GetOffset())
		parsed, err := avro.Parse(schema.Source{Text: text})
		require.NoError(t, err)
		value, err := parsed.Decode(payload, 100)
		decoded[string(value)] = true
		return err
	}))
	require.Equal(t, acknowledged, decoded)
	next := register(4)
	require.Greater(t, next.ID, lost.ID)
	require.NoError(t, writeDurable(next.ID, syncTimeout))
}
