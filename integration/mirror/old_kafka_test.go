//go:build nightly

package mirror_test

import (
	"testing"

	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/integration/harness/kafka"
)

// Kafka 2.8 with ZooKeeper fetches by topic name, and lacks the newer requests about groups and transactions.
func TestRecordsAndGroupsMoveInFromOldKafka(t *testing.T) {
	source, _ := startSource(t, kafka.Options{Old: true})
	moveShapesIn(t, source, startTarget(t, harness.Options{Nodes: 1}), source.writeShapes("move"))
}
