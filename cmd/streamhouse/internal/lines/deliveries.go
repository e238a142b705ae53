package lines

import (
	"bytes"
	"io"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
)

// deliveryJSON is one line of the output of -o json. Its field names are stable.
type deliveryJSON struct {
	recordJSON

	DeliveryCount int    `json:"delivery_count"`
	Receipt       string `json:"receipt"`
}

// WriteDeliveries writes records that a queue has delivered, one per line.
func WriteDeliveries(w io.Writer, format output.Format, style output.Style, deliveries []client.Delivery) error {
	var (
		text   bytes.Buffer
		values valueEncoder
	)
	rows := output.Rows{Style: style, Titles: []string{"TOPIC", "PARTITION", "OFFSET", "DELIVERY", "KEY", "VALUE"}}
	for _, d := range deliveries {
		switch format {
		case output.JSON:
			writeJSONLine(&text, deliveryJSON{newRecordJSON(&d.Record), d.DeliveryCount, d.Receipt})
		case output.Table:
			rows.Add(d.Topic, d.Partition, d.Offset, d.DeliveryCount, Cell(d.Key), Cell(d.Value))
		default:
			values.record(&text, &d.Record)
		}
	}
	if format == output.Table {
		_, _ = rows.WriteTo(&text) // a buffer cannot fail
	}
	_, err := text.WriteTo(w)
	return err
}
