package integration_test

import (
	"strconv"
	"testing"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// mirrorUpgradeLoad writes a record to the source of a mirror at every stage of an upgrade, so that leaders of both
// versions continue each other's copy.
type mirrorUpgradeLoad struct {
	cluster *harness.Cluster
	source  *client.Client
	values  []string
}

const upgradedCopy = "copied"

func startMirrorUpgradeLoad(c *harness.Cluster, source *harness.MirrorSource) *mirrorUpgradeLoad {
	source.CreateTopic(upgradedCopy, 1, nil)
	source.MirrorTo(c.Nodes[0], "old")
	return &mirrorUpgradeLoad{cluster: c, source: source.Client(client.Config{})}
}

func (l *mirrorUpgradeLoad) check(t *testing.T) {
	t.Helper()
	value := strconv.Itoa(len(l.values))
	produceAll(t, l.source, &client.Record{Topic: upgradedCopy, Value: []byte(value)})
	l.values = append(l.values, value)
	l.verify(t)
}

func (l *mirrorUpgradeLoad) stop(*testing.T) {}

func (l *mirrorUpgradeLoad) verify(t *testing.T) {
	t.Helper()
	for _, n := range l.cluster.Nodes {
		waitCommittedValues(t, n, upgradedCopy, l.values)
	}
}
