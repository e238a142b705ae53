package kafka

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
)

// logDir is the name of the one log directory that a node reports.
const logDir = "object-store"

// describeLogDirs handles DescribeLogDirs v1-v5 (KIP-113, KIP-827, KIP-1066). It reports the partitions that this node
// replicates.
//
// Deviations from Apache Kafka:
//   - A partition's size is its size in the object store, and the directory's capacity is reported as unknown.
//   - The directory is reported as cordoned if the node accepts no new replicas.
func (c *requestContext) describeLogDirs(ctx context.Context, r *kmsg.DescribeLogDirsRequest) (kmsg.Response, error) {
	res := kmsg.NewPtrDescribeLogDirsResponse()
	if res.ErrorCode, _ = c.clusterError(ctx, c.auth.Authorize(ctx, access.Describe, access.Cluster)); res.ErrorCode != 0 {
		return res, nil
	}
	requested := make(map[string][]int32)
	for _, t := range r.Topics {
		requested[t.Topic] = append(requested[t.Topic], t.Partitions...)
	}
	view, _ := c.locator.CurrentView(ctx)
	dir := kmsg.NewDescribeLogDirsResponseDir()
	dir.Dir, dir.TotalBytes, dir.UsableBytes = logDir, -1, -1
	if self, ok := view.Node(c.cfg.NodeID); ok {
		dir.IsCordoned = self.State != fsm.NodeActive
	}
	for t := range view.Topics() {
		numbers := slices.Compact(slices.Sorted(slices.Values(requested[t.Name])))
		if r.Topics == nil {
			numbers = allPartitions(t)
		}
		out := kmsg.DescribeLogDirsResponseDirTopic{Topic: t.Name}
		for _, number := range numbers {
			if p, ok := partitionByNumber(view, t.Name, number); ok && c.hasReplica(view, p) {
				out.Partitions = append(out.Partitions, kmsg.DescribeLogDirsResponseDirTopicPartition{Partition: number, Size: p.SegmentBytes()})
			}
		}
		if len(out.Partitions) > 0 {
			dir.Topics = append(dir.Topics, out)
		}
	}
	res.Dirs = append(res.Dirs, dir)
	return res, nil
}

// alterReplicaLogDirs handles AlterReplicaLogDirs v1-v2 (KIP-113). It behaves like a broker with a single log
// directory: the only valid target is the directory that already holds the replica.
func (c *requestContext) alterReplicaLogDirs(ctx context.Context, r *kmsg.AlterReplicaLogDirsRequest) (kmsg.Response, error) {
	res := kmsg.NewPtrAlterReplicaLogDirsResponse()
	view, err := c.clusterView(ctx, access.Alter)
	clusterCode, _ := c.clusterError(ctx, err)
	for _, dir := range r.Dirs {
		for _, t := range dir.Topics {
			out := kmsg.AlterReplicaLogDirsResponseTopic{Topic: t.Topic}
			for _, number := range t.Partitions {
				code := clusterCode
				if err == nil {
					code = c.moveReplicaCode(view, t.Topic, number, dir.Dir)
				}
				out.Partitions = append(out.Partitions, kmsg.AlterReplicaLogDirsResponseTopicPartition{Partition: number, ErrorCode: code})
			}
			res.Topics = append(res.Topics, out)
		}
	}
	return res, nil
}

func (c *requestContext) moveReplicaCode(view *fsm.View, topic string, number int32, dir string) int16 {
	switch p, ok := partitionByNumber(view, topic, number); {
	case dir != logDir:
		return codeLogDirNotFound
	case !ok:
		return codeUnknownTopicOrPartition
	case !c.hasReplica(view, p):
		return codeReplicaNotAvailable
	default:
		return 0
	}
}

// hasReplica reports whether this node is among the replicas of a partition.
func (c *requestContext) hasReplica(view *fsm.View, p *fsm.Partition) bool {
	shard, ok := view.Shard(p.Shard)
	return ok && slices.ContainsFunc(shard.Replicas, func(r *metav1.Replica) bool { return r.GetNodeId() == c.cfg.NodeID })
}
