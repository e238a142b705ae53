package demo

import (
	"encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
	"time"

	"github.com/streamhouse/streamhouse/client"
)

const (
	ordersTopic    = "orders"
	logsTopic      = "app-logs"
	inventoryTopic = "inventory"
	// firstOrder is the number of the first order in a new cluster.
	firstOrder = 1000
)

// topic describes a topic and the records that the demo writes to it.
type topic struct {
	name       string
	partitions int32
	config     map[string]string
	// rate is the average number of records per second, and period the length of its slow wave.
	rate   float64
	period time.Duration
	next   func(*generator, time.Time) *client.Record
}

// Retention and compaction keep the topics small, so that the demo can run for days.
var (
	oneHour   = map[string]string{"retention.ms": "3600000"}
	compacted = map[string]string{"cleanup.policy": "compact", "max.compaction.lag.ms": "600000"}
)

var topics = []topic{
	{ordersTopic, 6, oneHour, 8, 11 * time.Minute, (*generator).order},
	{logsTopic, 3, oneHour, 20, 7 * time.Minute, (*generator).logLine},
	{"sensor-readings", 2, oneHour, 4, 17 * time.Minute, (*generator).reading},
	{paymentsTopic, 2, oneHour, 2, 19 * time.Minute, (*generator).payment},
	{emailsTopic, 2, oneHour, 1, 3 * time.Minute, (*generator).email},
	{inventoryTopic, 1, compacted, 2, 13 * time.Minute, (*generator).stockLevel},
}

var products = []struct {
	sku   string
	cents int
}{
	{"desk-lamp", 3900},
	{"notebook", 650},
	{"fountain-pen", 2400},
	{"backpack", 7900},
	{"kettle", 4500},
	{"mug", 1200},
	{"headphones", 12900},
	{"usb-cable", 900},
	{"water-bottle", 1800},
	{"umbrella", 2700},
	{"keyboard", 8900},
	{"plant-pot", 1500},
}

// generator makes up records.
type generator struct {
	orders     int64   // the number of orders so far
	emails     int     // the number of emails since the start
	paymentIDs []int32 // the IDs of paymentSchemas
}

func pick[T any](choices ...T) T { return choices[rand.N(len(choices))] }

// order returns a JSON document with a key and headers.
func (g *generator) order(at time.Time) *client.Record {
	id := fmt.Sprintf("order-%d", firstOrder+g.orders)
	g.orders++
	var items []byte
	total := 0
	for i, index := range rand.Perm(len(products))[:1+rand.N(3)] {
		if i > 0 {
			items = append(items, ',')
		}
		p, quantity := products[index], pick(1, 1, 1, 2, 3)
		items = fmt.Appendf(items, `{"sku":%q,"quantity":%d,"price_cents":%d}`, p.sku, quantity, p.cents)
		total += quantity * p.cents
	}
	return &client.Record{
		Key: []byte(id),
		Value: fmt.Appendf(nil, `{"id":%q,"customer":"customer-%d","total_cents":%d,"currency":"USD","express":%t,"items":[%s],"placed_at":%q}`,
			id, 100+rand.N(900), total, rand.N(5) == 0, items, at.UTC().Format(time.RFC3339)),
		Headers: []client.Header{
			{Key: "content-type", Value: []byte("application/json")},
			{Key: "channel", Value: []byte(pick("web", "web", "web", "mobile", "mobile", "store"))},
			{Key: "trace-id", Value: fmt.Appendf(nil, "%016x", rand.Uint64())},
		},
	}
}

// logLine returns a line of text without a key. A few lines are warnings and errors, which a search can find.
func (g *generator) logLine(at time.Time) *client.Record {
	order, ms := firstOrder+max(g.orders-1, 0), 2+int(rand.ExpFloat64()*15)
	var line string
	switch n := rand.N(200); {
	case n == 0:
		line = fmt.Sprintf("ERROR payments: charge for order-%d failed: gateway timeout", order)
	case n < 6:
		line = fmt.Sprintf("WARN  catalog: slow query for %s took %d ms", pick(products...).sku, 400+20*ms)
	case n < 60:
		line = fmt.Sprintf("INFO  checkout: GET /orders/order-%d 200 in %d ms", order, ms)
	default:
		line = fmt.Sprintf("INFO  storefront: GET /products/%s 200 in %d ms", pick(products...).sku, ms)
	}
	return &client.Record{Value: []byte(at.UTC().Format("2006-01-02T15:04:05.000Z ") + line)}
}

// reading returns a binary record: a marker, the sensor's number, the time, the temperature and the humidity.
func (*generator) reading(at time.Time) *client.Record {
	sensor := 1 + rand.N[uint16](8)
	value := binary.BigEndian.AppendUint16([]byte{0xfe, 0x01}, sensor)
	value = binary.BigEndian.AppendUint64(value, uint64(at.UnixMilli()))
	value = binary.BigEndian.AppendUint32(value, math.Float32bits(float32(19+rand.NormFloat64())))
	value = binary.BigEndian.AppendUint32(value, math.Float32bits(float32(45+5*rand.NormFloat64())))
	return &client.Record{Key: fmt.Appendf(nil, "sensor-%d", sensor), Value: value}
}

// stockLevel returns the new stock of a product, or occasionally a tombstone.
func (*generator) stockLevel(time.Time) *client.Record {
	sku := pick(products...).sku
	r := &client.Record{Key: []byte(sku)}
	if rand.N(50) > 0 {
		r.Value = fmt.Appendf(nil, `{"sku":%q,"in_stock":%d}`, sku, rand.N(500))
	}
	return r
}
