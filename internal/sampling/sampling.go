// Package sampling lets a Prometheus collector report its values to the console's charts without depending on them.
package sampling

// Field names a sampled metric. Nodes exchange these names, so they must not change.
type Field string

// The fields that a Source reports. A histogram has one value for each bucket of its histogram.Scale.
const (
	ProducedRecords       Field = "producer_records"
	ProducedBytes         Field = "producer_bytes"
	ProducerLatency       Field = "producer_latency_buckets"
	BatchSizes            Field = "producer_batch_size_buckets"
	SegmentWrites         Field = "segment_writes"
	SegmentFlushes        Field = "segment_flushes"
	ProducerErrors        Field = "producer_errors"
	ConsumerErrors        Field = "consumer_errors"
	OldestOpenTransaction Field = "transaction_oldest_open_seconds"
)

// Key identifies a series of a Field. Labels that the field does not have are left empty.
type Key struct {
	// Topic, Group and Number form the name of the series. Number is a partition or a shard.
	Topic, Group string
	Number       int32
	// Detail holds the labels that have few values, such as the error type. It survives when the series is folded.
	Detail string
}

// AddFunc reports the current values of a series. Values with the same field and key are combined. It does not retain
// the slice.
type AddFunc func(f Field, key Key, values ...float64)

// Source is a prometheus.Collector that reports its samples directly. A collector with several series for each topic
// should implement it, because creating a prometheus.Metric costs far more than reading a value.
type Source interface {
	// Sample reports the current values. It may omit counters that are 0, but must report all others.
	Sample(add AddFunc)
}
