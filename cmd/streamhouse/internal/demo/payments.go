package demo

import (
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/schema"
)

const (
	paymentsTopic = "payments"
	// registerTimeout keeps a missing metadata leader from delaying the other topics for long.
	registerTimeout = 2 * time.Second

	paymentSchemaStart = `{"type":"record","name":"Payment","namespace":"shop","fields":[
		{"name":"order","type":"string"},
		{"name":"amount_cents","type":"long"},
		{"name":"paid_at","type":{"type":"long","logicalType":"timestamp-millis"}},`
)

// paymentSchemas are the versions of the payments' schema. The second adds a symbol and an optional field.
var paymentSchemas = [...]string{
	paymentSchemaStart + `{"name":"method","type":{"type":"enum","name":"Method","symbols":["CARD","INVOICE"]}}]}`,
	paymentSchemaStart + `{"name":"method","type":{"type":"enum","name":"Method","symbols":["CARD","INVOICE","WALLET"]}},
		{"name":"coupon","type":["null","string"],"default":null}]}`,
}

// registerSchemas gets the IDs of the payments' schemas, unless an earlier call has.
func (w *Workload) registerSchemas(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, registerTimeout)
	defer cancel()
	for _, text := range paymentSchemas[len(w.records.paymentIDs):] {
		v, err := client.NewAdmin(w.client).RegisterSchema(ctx, paymentsTopic+"-value", client.Schema{Text: text}, false)
		if err != nil {
			return fmt.Errorf("register a schema: %w", err)
		}
		w.records.paymentIDs = append(w.records.paymentIDs, v.ID)
	}
	return nil
}

// payment returns an Avro record. Some come from a producer that still uses the first version of the schema.
func (g *generator) payment(at time.Time) *client.Record {
	// Avro's integers, lengths, enum symbols and union branches are all zigzag varints.
	appendString := func(b []byte, s string) []byte { return append(binary.AppendVarint(b, int64(len(s))), s...) }
	order, version := fmt.Sprintf("order-%d", firstOrder+max(g.orders-1, 0)), pick(0, 1, 1, 1)
	value := appendString(nil, order)
	value = binary.AppendVarint(value, int64(pick(products...).cents))
	value = binary.AppendVarint(value, at.UnixMilli())
	value = binary.AppendVarint(value, rand.N(int64(2+version)))
	if version == 1 {
		branch := pick[int64](0, 0, 1)
		if value = binary.AppendVarint(value, branch); branch == 1 {
			value = appendString(value, pick("WELCOME10", "FREESHIP"))
		}
	}
	return &client.Record{Key: []byte(order), Value: schema.Frame(g.paymentIDs[version], value)}
}
