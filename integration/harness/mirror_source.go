package harness

import (
	"context"
	"testing"
	"time"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// MirrorSource is a one-node cluster for tests that need a mirror, but not Apache Kafka.
type MirrorSource struct {
	*Cluster

	KafkaAddrs []string
}

// StartMirrorSource starts a source with the HTTP API and without TLS.
func StartMirrorSource(tb testing.TB) *MirrorSource {
	tb.Helper()
	c := NewCluster(tb, Options{Nodes: 1, Plaintext: true, Flags: map[string]string{"http-api": "true", "shards": "1", "disk-min-free": "0"}})
	s := &MirrorSource{Cluster: c, KafkaAddrs: c.ListenKafka()}
	c.Start()
	return s
}

// MirrorTo creates a mirror of all topics and of the given consumer groups in the cluster of a node.
func (s *MirrorSource) MirrorTo(n *Node, name string, groups ...string) {
	s.t.Helper()
	spec := &streamhousev1.MirrorSpec{Source: s.KafkaAddrs, Topics: []string{".*"}, Groups: groups, IntervalMs: 200}
	Eventually(s.t, time.Minute, "mirror "+name+" is created", func(ctx context.Context) error {
		_, err := streamhousev1.NewMirrorServiceClient(n.Conn).CreateMirror(ctx, &streamhousev1.CreateMirrorRequest{Name: name, Spec: spec})
		if Reason(err) == "MIRROR_EXISTS" {
			return nil // An earlier attempt succeeded.
		}
		return err
	})
}
