package metadata

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/clustertime"
)

var (
	trashTopicsDesc = prometheus.NewDesc("streamhouse_trash_topics",
		"Number of deleted topics that can be restored, according to this node's metadata.", nil, nil)
	trashPartitionsDesc = prometheus.NewDesc("streamhouse_trash_partitions",
		"Number of partitions in the deleted topics that can be restored.", nil, nil)
	trashBytesDesc = prometheus.NewDesc("streamhouse_trash_bytes",
		"Size of the segments that the deleted topics keep in the object store, in bytes.", nil, nil)
	trashOverdueDesc = prometheus.NewDesc("streamhouse_trash_overdue_seconds",
		"Longest time that a topic has stayed in the trash after the end of its undelete window.", nil, nil)
)

func describeTrash(ch chan<- *prometheus.Desc) {
	ch <- trashTopicsDesc
	ch <- trashPartitionsDesc
	ch <- trashBytesDesc
	ch <- trashOverdueDesc
}

func collectTrash(v *fsm.View, gauge func(*prometheus.Desc, float64)) {
	var bytes int64
	var overdue time.Duration
	for t := range v.Trash() {
		bytes += v.SegmentBytes(t)
		overdue = max(overdue, clustertime.Since(time.UnixMilli(t.Deletion.ExpiresMs)))
	}
	gauge(trashTopicsDesc, float64(v.NumTrashedTopics()))
	gauge(trashPartitionsDesc, float64(v.NumTrashedPartitions()))
	gauge(trashBytesDesc, float64(bytes))
	gauge(trashOverdueDesc, overdue.Seconds())
}
