package schemas_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/streamhouse/streamhouse/schema"
)

// format describes the files in testdata/shop for one schema language. An order refers to a customer.
type format struct {
	name       string
	schemaType schema.Type
	extension  string
	// referenceName is the name by which the order refers to the customer.
	referenceName string
	// quantityType declares the order's quantity, and incompatibleType declares it as a string.
	quantityType, incompatibleType string
}

var (
	avroFormat     = format{"avro", schema.Avro, ".avsc", "shop.Customer", `"int"`, `"string"`}
	jsonFormat     = format{"json", schema.JSON, ".json", "https://shop.example/customer.json", `"integer", "minimum": 1`, `"string"`}
	protobufFormat = format{"protobuf", schema.Protobuf, ".proto", "shop/customer.proto", "int32 quantity", "string quantity"}
	formats        = []format{avroFormat, jsonFormat, protobufFormat}
)

func (f format) load(t *testing.T, name string) definition {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("testdata", "shop", name+f.extension))
	require.NoError(t, err)
	return definition{Type: f.schemaType, Text: string(text)}
}

// customerSubject is the import path, because Confluent's Protobuf serializers register an import under that name.
func (f format) customerSubject() string { return referencePrefix + "customer" + f.extension }

func (f format) order(t *testing.T) definition {
	t.Helper()
	d := f.load(t, "order")
	d.References, d.Message = []reference{{f.referenceName, f.customerSubject(), 1}}, "shop.Order"
	return d
}

func orderValue(item string) json.RawMessage {
	return fmt.Appendf(nil, `{"quantity": 3, "item": %q, "notes": ["größer", "🎁"], "customer": {"name": "Ada"}}`, item)
}

// clients holds the cluster and the drivers that all subtests share.
type clients struct {
	*securedCluster
	python, confluentJS, kafkaJS, franzGo *driver
	all                                   []*driver
}

func TestClients(t *testing.T) {
	t.Parallel()
	python, node := installPython(t), installNode(t)
	c := &clients{
		python:      startDriver(t, "python", python, "confluent_python.py"),
		confluentJS: startDriver(t, "confluent-js", node, "confluent.js"),
		kafkaJS:     startDriver(t, "kafkajs", node, "kafkajs.js"),
		franzGo:     &driver{name: "franz-go", call: callFranzGo},
	}
	c.all = []*driver{c.python, c.confluentJS, c.kafkaJS, c.franzGo}
	c.securedCluster = startSecuredCluster(t)
	compiled := c.python.must(t, request{
		Operation: opCompile, Directory: t.TempDir(),
		Files: []string{"shop/customer.proto", "shop/order.proto", "shop/payment.proto", "shop/price.proto"},
	})
	c.confluentJS.must(t, request{Operation: opLoad, Data: compiled.Data})

	// Python's serializer registers the Protobuf import by itself. The other subtests need the referenced schemas.
	c.python.must(t, c.serialization(topicPrefix+"first", protobufFormat.order(t), modeRegister, orderValue("tea")))
	for _, f := range formats {
		var ids []int
		for _, d := range c.all {
			ids = append(ids, d.must(t, c.registration(f.customerSubject(), f.load(t, "customer"))).ID)
		}
		require.Len(t, slices.Compact(slices.Clone(ids)), 1, "the clients got the IDs %v for one %s schema", ids, f.name)
	}

	for name, test := range map[string]func(*testing.T){
		"ReadEachOther":   c.testReadEachOther,
		"DerivedSchemas":  c.testDerivedSchemas,
		"BuiltinImports":  c.testBuiltinImports,
		"Incompatibility": c.testIncompatibility,
		"MissingSubject":  c.testMissingSubject,
		"DeniedRequests":  c.testDeniedRequests,
		"ManualLogins":    func(t *testing.T) { t.Helper(); testManualLogins(t, c.producer, python, node) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t)
		})
	}
}

func (c *clients) registration(subject string, d definition) request {
	return request{Operation: opRegister, Login: c.producer, Subject: subject, Schema: d}
}

func (c *clients) serialization(topic string, d definition, m mode, value json.RawMessage) request {
	return request{Operation: opSerialize, Login: c.producer, Topic: topic, Schema: d, Mode: m, Value: value}
}

// requireRoundTrip serializes a value, sends it through its topic, and checks that each reader gets the same value. It
// returns what the record names as its schema.
func (c *clients) requireRoundTrip(t *testing.T, writer *driver, r request, readers ...*driver) schema.Identifier {
	t.Helper()
	offset, err := c.produce(t.Context(), r.Topic, writer.must(t, r))
	require.NoError(t, err)
	data, header := c.consume(t, r.Topic, offset)
	for _, reader := range readers {
		read := reader.must(t, request{
			Operation: opDeserialize, Login: c.consumer, Topic: r.Topic, Data: data, Header: header,
			Schema: definition{Type: r.Schema.Type, Message: r.Schema.Message},
		})
		assert.JSONEq(t, string(r.Value), string(read.Value), "read by %s", reader.name)
	}
	id, _, err := schema.Split(data, header)
	require.NoError(t, err)
	require.Equal(t, r.Mode == modeHeader, id.HasGUID)
	return id
}

// readersOf returns the clients that understand the wire format of a writer.
func (c *clients) readersOf(writer *driver, f format, m mode) []*driver {
	switch {
	case m == modeHeader: // KafkaJS does not read headers.
		return []*driver{c.python, c.confluentJS, c.franzGo}
	case writer == c.kafkaJS && f == protobufFormat: // KafkaJS omits the message indexes, which Confluent's clients require.
		return []*driver{c.kafkaJS, c.franzGo}
	default:
		return c.all
	}
}

// modesOf returns the modes of a client's serializer, starting with the one that registers the schema.
func (c *clients) modesOf(writer *driver, f format) []mode {
	switch {
	case writer == c.kafkaJS: // Its lookup omits the references.
		return []mode{modeRegister, modeLatest}
	case writer == c.confluentJS && f != protobufFormat: // It can look up only a derived schema.
		return []mode{modeRegister, modeHeader, modeLatest}
	default:
		return []mode{modeRegister, modeHeader, modeLookup, modeLatest}
	}
}

// Every client registers an order under a subject of its own, and the others read its records. They all get the same ID,
// although Confluent's clients send Protobuf as a descriptor and the others send text.
func (c *clients) testReadEachOther(t *testing.T) {
	t.Helper()
	for _, f := range formats {
		t.Run(f.name, func(t *testing.T) {
			t.Parallel()
			identifiers := make(map[schema.Identifier][]string)
			for _, writer := range c.all {
				topic := c.createValidatedTopic(f.name + "-" + writer.name)
				for _, m := range c.modesOf(writer, f) {
					name := strings.TrimSuffix(writer.name+"-"+string(m), "-")
					t.Run(name, func(t *testing.T) {
						id := c.requireRoundTrip(t, writer, c.serialization(topic, f.order(t), m, orderValue(name)), c.readersOf(writer, f, m)...)
						identifiers[id] = append(identifiers[id], name)
					})
				}
			}
			require.Len(t, identifiers, 2, "all records should have the same ID or the same GUID")

			topic := topicPrefix + f.name + "-" + c.python.name
			truncated := c.python.must(t, c.serialization(topic, f.order(t), modeRegister, orderValue("tea")))
			truncated.Data = truncated.Data[:len(truncated.Data)-1]
			_, err := c.produce(t.Context(), topic, truncated)
			require.ErrorIs(t, err, kerr.InvalidRecord, "the topics should validate payloads")
		})
	}
}

func (c *clients) testDerivedSchemas(t *testing.T) {
	t.Helper()
	for _, f := range []format{avroFormat, jsonFormat} {
		r := c.serialization(c.createValidatedTopic("derived-"+f.name), definition{Type: f.schemaType}, modeDerive, orderValue("tea"))
		c.requireRoundTrip(t, c.confluentJS, r, c.all...)
	}
}

// Schemas import well-known types and Confluent's types without references.
func (c *clients) testBuiltinImports(t *testing.T) {
	t.Helper()
	writers := []*driver{c.python, c.confluentJS, c.franzGo}
	for _, test := range []struct {
		file, message, value string
		readers              []*driver
	}{
		{"payment", "shop.Payment.Card", `{"paid": "2026-01-02T03:04:05Z", "number": "42", "fee": {"units": "2", "nanos": 5}}`, writers},
		// Confluent's JavaScript deserializer cannot resolve this import, because its own copy of the file has another path.
		{"price", "shop.Price", `{"amount": {"value": "BNI=", "precision": 4, "scale": 2}}`, []*driver{c.python, c.franzGo}},
	} {
		d := protobufFormat.load(t, test.file)
		d.Message = test.message
		topic := c.createValidatedTopic(test.file)
		// KafkaJS registers the schema, but it has no definitions of the imported types to encode or decode with.
		want := c.kafkaJS.must(t, c.registration(topic+"-value", d)).ID
		for _, writer := range writers {
			id := c.requireRoundTrip(t, writer, c.serialization(topic, d, modeRegister, json.RawMessage(test.value)), test.readers...)
			assert.EqualValues(t, want, id.ID, "%s with %s", writer.name, test.file)
		}
	}
}

// requireStatus checks the HTTP status and the error code that a client reports.
func (c *clients) requireStatus(t *testing.T, d *driver, got clientError, status, code int) {
	t.Helper()
	require.Equal(t, status, got.Status, "%s: %s", d.name, got.Message)
	if d != c.kafkaJS { // Its errors have no code.
		require.Equal(t, code, got.Code, "%s: %s", d.name, got.Message)
	}
}

func (c *clients) testIncompatibility(t *testing.T) {
	t.Helper()
	for _, f := range formats {
		changed := f.order(t)
		changed.Text = strings.Replace(changed.Text, f.quantityType, f.incompatibleType, 1)
		for _, d := range c.all {
			subject := topicPrefix + "incompatible-" + f.name + "-" + d.name + "-value"
			d.must(t, c.registration(subject, f.order(t)))
			got := d.mustFail(t, c.registration(subject, changed))
			c.requireStatus(t, d, got, http.StatusConflict, http.StatusConflict)
			assert.Contains(t, got.Message, "Schema being registered is incompatible with an earlier schema")
			assert.Contains(t, got.Message, "quantity", "%s should name the %s field", d.name, f.name)
		}
	}
}

// A serializer that must not register a schema reports that the subject does not exist.
func (c *clients) testMissingSubject(t *testing.T) {
	t.Helper()
	for _, d := range c.all {
		for _, m := range c.modesOf(d, protobufFormat) {
			if m == modeLookup || m == modeLatest {
				got := d.mustFail(t, c.serialization(topicPrefix+"missing", protobufFormat.order(t), m, orderValue("tea")))
				c.requireStatus(t, d, got, http.StatusNotFound, 40401)
				assert.Regexp(t, "Subject .* not found", got.Message)
			}
		}
	}
}

func (c *clients) testDeniedRequests(t *testing.T) {
	t.Helper()
	customer := avroFormat.load(t, "customer")
	for _, d := range c.all {
		r := c.registration(topicPrefix+"denied-value", customer)
		r.Login.Secret = "wrong-password"
		assert.Equal(t, http.StatusUnauthorized, d.mustFail(t, r).Status, "%s with a wrong password", d.name)
		r.Login = c.consumer
		assert.Equal(t, http.StatusForbidden, d.mustFail(t, r).Status, "%s as a user who may only read", d.name)
		r = c.registration("salaries-value", customer)
		assert.Equal(t, http.StatusForbidden, d.mustFail(t, r).Status, "%s with the subject of another topic", d.name)
	}
}
