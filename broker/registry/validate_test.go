package registry_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/broker/registry"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/schema"
	"github.com/streamhouse/streamhouse/storage/record"
)

// validatedOrders returns the topic orders with configs of the form key=value.
func validatedOrders(configs ...string) *fsm.Topic {
	t := &fsm.Topic{Name: "orders", Config: make(map[string]string)}
	for _, c := range configs {
		key, value, _ := strings.Cut(c, "=")
		t.Config[key] = value
	}
	return t
}

// validateBatch validates records as a compressed batch of a client.
func validateBatch(t *testing.T, v *registry.Validator, topic *fsm.Topic, records ...record.Record) (registry.Counts, error) {
	t.Helper()
	builder := record.NewBuilder(record.BuilderConfig{ProducerID: -1, Compression: record.Snappy})
	for _, r := range records {
		builder.Append(r)
	}
	batch, err := builder.Build()
	require.NoError(t, err)
	rules, _ := topic.SchemaValidation()
	v.Begin(t.Context(), topic, rules)
	_, err = batch.Check(record.Limits{Inspector: v})
	require.NoError(t, err)
	return v.End()
}

func framedRecord(id int32, payload ...byte) record.Record {
	return record.Record{Value: schema.Frame(id, payload)}
}

func TestValidationVerdicts(t *testing.T) {
	// The barriers of staleMetadata succeed even if a slow machine lets their deadline pass.
	r := newNode(&staleMetadata{Metadata: newUpgradedMetadata(t)})
	register := func(context, name string, in registry.Input) registry.Version {
		return mustRegister(t, r, registry.Subject{Context: context, Name: name}, in)
	}
	deleted, removed := register(".", "orders-value", orderWith("a")), register(".", "orders-value", orderWith("a", "b?"))
	live := register(".", "orders-value", orderWith("c?"))
	for _, d := range []struct {
		number    int32
		permanent bool
	}{{deleted.Number, false}, {removed.Number, false}, {removed.Number, true}} {
		_, err := r.DeleteVersion(t.Context(), ordersValue, d.number, d.permanent)
		require.NoError(t, err)
	}
	byName, byBoth, text := register(".", "Order", orderWith("d")), register(".", "orders-Order", orderWith("e")), register(".", "texts", registry.Input{Text: `"string"`})
	staged := register(".staging", "orders-value", registry.Input{Type: schema.JSON, Text: `{"type":"string","pattern":"(?=a)"}`})
	require.NoError(t, r.UpdateConfig(t.Context(), registry.Subject{Context: ".", Name: "orders-key"}, registry.SubjectConfig{Alias: new("texts")}))
	withGUID := func(v registry.Version, payload ...byte) record.Record {
		return record.Record{Value: payload, Headers: []record.Header{
			{Key: schema.ValueHeader, Value: []byte("replaced")}, {Key: schema.ValueHeader, Value: append([]byte{1}, v.Schema.GetGuid()...)}, {Key: "other"},
		}}
	}

	const id, payload, keys = "schema.validation=id", "schema.validation=payload", " confluent.key.schema.validation=true"
	const strategy, staging = id + " confluent.value.subject.name.strategy=", " confluent.schema.validation.context.name=.staging"
	for name, c := range map[string]struct {
		configs string
		record  record.Record
		want    registry.Result
		message string
	}{
		"null":                 {payload + keys, record.Record{}, registry.Valid, ""},
		"empty":                {id, record.Record{Value: []byte{}}, registry.NoSchemaID, "only 0 bytes"},
		"plain text":           {id, record.Record{Value: []byte("hello")}, registry.NoSchemaID, "0x68"},
		"bad payload, id mode": {id, framedRecord(live.ID), registry.Valid, ""},
		"bad payload":          {payload, framedRecord(live.ID), registry.InvalidPayload, "the value does not match schema 3: "},
		"good payload":         {payload, framedRecord(live.ID, 2), registry.Valid, ""},
		"soft-deleted":         {payload, framedRecord(deleted.ID, 2), registry.Valid, ""},
		"permanently deleted":  {id, framedRecord(removed.ID, 2, 2), registry.UnknownID, "schema 2, which does not exist"},
		"other subject":        {id, framedRecord(text.ID, 0), registry.WrongSubject, `subject "orders-value"`},
		"GUID":                 {payload, withGUID(live, 2), registry.Valid, ""},
		"GUID, bad payload":    {payload, withGUID(live, 2, 2), registry.InvalidPayload, "does not match"},
		"GUID, other subject":  {id, withGUID(text, 0), registry.WrongSubject, "orders-value"},
		"GUID, other context":  {id, withGUID(staged, 0), registry.UnknownID, "does not exist"},
		"unvalidated key":      {id, record.Record{Key: []byte("k")}, registry.Valid, ""},
		"plain key":            {id + keys, record.Record{Key: []byte("k")}, registry.NoSchemaID, "the key"},
		"key through an alias": {payload + keys, record.Record{Key: schema.Frame(text.ID, []byte{0})}, registry.Valid, ""},
		"record name":          {strategy + "RecordNameStrategy", framedRecord(byName.ID, 2), registry.Valid, ""},
		"wrong record name":    {strategy + "RecordNameStrategy", framedRecord(byBoth.ID, 2), registry.WrongSubject, `subject "Order"`},
		"no record name":       {strategy + "RecordNameStrategy", framedRecord(text.ID, 0), registry.WrongSubject, "expected a record"},
		"topic and record":     {strategy + "TopicRecordNameStrategy", framedRecord(byBoth.ID, 2), registry.Valid, ""},
		"record without topic": {strategy + "TopicRecordNameStrategy", framedRecord(byName.ID, 2), registry.WrongSubject, "orders-Order"},
		"context":              {id + staging, framedRecord(staged.ID), registry.Valid, ""},
		"outside the context":  {id + staging, framedRecord(live.ID, 2), registry.UnknownID, "in context .staging"},
		"unusable schema":      {payload + staging, framedRecord(staged.ID, []byte(`"a"`)...), registry.UnusableSchema, "pattern"},
	} {
		t.Run(name, func(t *testing.T) {
			topic := validatedOrders(strings.Fields(c.configs)...)
			want := registry.Counts{registry.Valid: 1}
			want[c.want] += 2
			v := r.NewValidator()
			counts, err := validateBatch(t, v, topic, record.Record{}, c.record, c.record)
			require.Equal(t, want, counts, "%v", err)
			if c.want == registry.Valid {
				require.NoError(t, err)
			} else {
				require.Equal(t, map[string]string{"index": "1", "cause": c.want.String()}, brokertest.RequireReason(t, reason.InvalidRecord, err))
				require.ErrorContains(t, err, c.message)
			}

			rules, _ := topic.SchemaValidation()
			v.Begin(t.Context(), topic, rules)
			v.InspectRecord(0, &c.record)
			counts, _ = v.End()
			require.Equal(t, 1, counts[c.want], "the verdict on a record outside a batch")
		})
	}
}

func TestValidationTakesOneBarrierForUnknownIDs(t *testing.T) {
	m := newUpgradedMetadata(t)
	r, topic := newNode(m), validatedOrders("schema.validation=payload")
	known := mustRegister(t, r, ordersValue, orderWith("a"))
	m.Barriers = 0
	v := r.NewValidator()
	for id := range int32(3) {
		_, err := validateBatch(t, v, topic, framedRecord(known.ID, 2), framedRecord(100+id), framedRecord(200+id))
		brokertest.RequireReason(t, reason.InvalidRecord, err)
	}
	require.Equal(t, 1, m.Barriers)

	m.Down = errNoLeader
	_, err := validateBatch(t, r.NewValidator(), topic, framedRecord(known.ID, 2))
	require.NoError(t, err)
	counts, err := validateBatch(t, r.NewValidator(), topic, framedRecord(100), framedRecord(known.ID, 2))
	brokertest.RequireReason(t, reason.NoLeader, err)
	require.Equal(t, registry.Counts{registry.Unchecked: 2}, counts)
}

// staleMetadata serves an old view until a barrier succeeds. While the leader is away, a barrier blocks.
type staleMetadata struct {
	*brokertest.Metadata

	stale      *fsm.View
	leaderAway bool
}

func (m *staleMetadata) View() *fsm.View {
	if m.stale != nil {
		return m.stale
	}
	return m.Metadata.View()
}

func (m *staleMetadata) Barrier(ctx context.Context) error {
	if m.leaderAway {
		<-ctx.Done()
		return ctx.Err()
	}
	m.stale = nil
	return nil
}

func TestValidationFindsASchemaThatAnotherNodeJustRegistered(t *testing.T) {
	m := newUpgradedMetadata(t)
	lagging := newNode(&staleMetadata{Metadata: m, stale: m.View()})
	added := mustRegister(t, newNode(m), ordersValue, orderWith("a"))
	_, err := validateBatch(t, lagging.NewValidator(), validatedOrders("schema.validation=payload"), framedRecord(added.ID, 2))
	require.NoError(t, err)
}

func TestObservingNeitherRejectsNorWaitsLong(t *testing.T) {
	m := newUpgradedMetadata(t)
	r, topic := newNode(&staleMetadata{Metadata: m, leaderAway: true}), validatedOrders("schema.validation=observe")
	known := mustRegister(t, newNode(m), ordersValue, orderWith("a"))
	_, err := r.Parsed(t.Context(), known.Schema)
	require.NoError(t, err)
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		counts, err := validateBatch(t, r.NewValidator(), topic,
			framedRecord(known.ID, 2), framedRecord(known.ID), record.Record{Value: []byte("text")}, framedRecord(100), framedRecord(101))
		require.NoError(t, err)
		require.Equal(t, registry.Counts{registry.Valid: 1, registry.InvalidPayload: 1, registry.NoSchemaID: 1, registry.Unchecked: 2}, counts)
		require.Equal(t, 250*time.Millisecond, time.Since(start))
	})
}

func TestValidationListsALimitedNumberOfRecords(t *testing.T) {
	v, topic := newNode(newUpgradedMetadata(t)).NewValidator(), validatedOrders("schema.validation=id")
	for _, want := range []int{100, 1} {
		_, err := validateBatch(t, v, topic, slices.Repeat([]record.Record{{Value: []byte("text")}}, 500)...)
		var invalid *registry.InvalidRecordsError
		require.ErrorAs(t, err, &invalid)
		require.Len(t, invalid.Records, want)
	}
}

func TestValidatingKnownSchemasDoesNotAllocate(t *testing.T) {
	r := newNode(newUpgradedMetadata(t))
	first := framedRecord(mustRegister(t, r, ordersValue, orderWith("a")).ID, 2)
	second := framedRecord(mustRegister(t, r, ordersValue, orderWith("b?")).ID, 2)
	for _, mode := range []string{"id", "payload"} {
		v, topic := r.NewValidator(), validatedOrders("schema.validation="+mode)
		_, err := validateBatch(t, v, topic, first, second, first)
		require.NoError(t, err)
		require.Zero(t, testing.AllocsPerRun(100, func() {
			v.Inspect(0, nil, first.Value, nil)
			v.Inspect(1, nil, second.Value, nil)
		}), mode)
	}
}

func TestSmallBatchIsNotValidatedAfterDeadline(t *testing.T) {
	topic, v := validatedOrders("schema.validation=payload"), newNode(newUpgradedMetadata(t)).NewValidator()
	rules, _ := topic.SchemaValidation()
	ctx, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	v.Begin(ctx, topic, rules)
	v.InspectRecord(0, &record.Record{Value: []byte("x")})
	_, err := v.End()
	require.ErrorContains(t, err, "schema validation")
	require.Equal(t, reason.DeadlineExceeded, reason.Of(err).Reason)
}

func TestValidatorsShareFailureOfLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newUpgradedMetadata(t)
		r, topic := newNode(m), validatedOrders("schema.validation=id")
		m.Down, m.Barriers = errNoLeader, 0
		for range 3 {
			_, err := validateBatch(t, r.NewValidator(), topic, framedRecord(1))
			require.Equal(t, reason.NoLeader, reason.Of(err).Reason)
		}
		require.Equal(t, 1, m.Barriers)
		m.Down = nil
		<-time.After(time.Minute)
		_, err := validateBatch(t, r.NewValidator(), topic, framedRecord(1))
		require.Equal(t, reason.InvalidRecord, reason.Of(err).Reason)
	})
}
