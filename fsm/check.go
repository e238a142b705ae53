package fsm

import (
	"fmt"
	"slices"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

// Check verifies the invariants of a View and returns the first violation. It reads the entire state.
func (v *View) Check() error {
	if v.clusterID == "" {
		if len(v.nodes)+len(v.shards)+v.topicsByUUID.Len()+v.partitions.Len()+v.deleted.Len()+v.objects.Len()+v.dropped.Len() > 0 {
			return fmt.Errorf("metadata is not empty but has no cluster id")
		}
		return nil
	}
	if n := v.NumShards(); n < 1 || n > MaxShards {
		return fmt.Errorf("invalid shard count %d: must be between 1 and %d", n, MaxShards)
	}
	if v.nextProducerID < 1 || v.nextPartition < 1 {
		return fmt.Errorf("next producer id is %d and next partition id is %d; both must be positive", v.nextProducerID, v.nextPartition)
	}
	if v.firstProducerID < 0 || v.firstProducerID > v.nextProducerID {
		return fmt.Errorf("invalid first producer id %d: must be between 0 and the next producer id %d", v.firstProducerID, v.nextProducerID)
	}
	if g := v.generations; g.FirstUnswept > g.FirstOpen() {
		return fmt.Errorf("the generations below %d are swept, but generation %d is open", g.FirstUnswept, g.FirstOpen())
	}
	for _, check := range []func() error{
		v.checkNodes, v.checkShards, v.checkTopics, v.checkLayout, v.checkMoves, v.checkDeleted, v.checkPlacements, v.checkReferences,
		v.checkObjects, v.checkMirrors,
	} {
		if err := check(); err != nil {
			return err
		}
	}
	return nil
}

func (v *View) checkNodes() error {
	numbers := make(map[int32]bool)
	for i, n := range v.nodes {
		if err := ValidateNodeID(n.ID); err != nil {
			return fmt.Errorf("node: %w", err)
		}
		if i > 0 && v.nodes[i-1].ID >= n.ID {
			return fmt.Errorf("node %s: out of order after node %s", n.ID, v.nodes[i-1].ID)
		}
		if n.FeatureLevel < v.featureLevel {
			return fmt.Errorf("node %s: supports only feature level %d, but the cluster is at level %d", n.ID, n.FeatureLevel, v.featureLevel)
		}
		if NodeOf(n.MetadataReplicaID) != n.ID {
			return fmt.Errorf("node %s: metadata replica %q belongs to another node", n.ID, n.MetadataReplicaID)
		}
		if n.Number > v.lastNodeNumber || n.Number <= 0 && v.featureLevel >= FeatureLevelListeners {
			return fmt.Errorf("node %s: invalid number %d (the last assigned number is %d)", n.ID, n.Number, v.lastNodeNumber)
		}
		if n.Number > 0 && numbers[n.Number] {
			return fmt.Errorf("node %s: number %d is also assigned to another node", n.ID, n.Number)
		}
		numbers[n.Number] = true
		if n.State < metav1.NodeState_NODE_STATE_ACTIVE || n.State > metav1.NodeState_NODE_STATE_DECOMMISSIONING {
			return fmt.Errorf("node %s: unknown state %d", n.ID, n.State)
		}
	}
	return nil
}

func (v *View) checkShards() error {
	for i, s := range v.shards {
		if s == nil {
			continue
		}
		if s.Number != uint32(i) || s.Version == 0 {
			return fmt.Errorf("shard %d: invalid number %d or version %d", i, s.Number, s.Version)
		}
		if n := len(s.Replicas); n < 1 || n > MaxReplicas {
			return fmt.Errorf("shard %d: invalid replica count %d: must be between 1 and %d", i, n, MaxReplicas)
		}
		ids, nodes := make(map[string]bool), make(map[string]bool)
		for _, r := range s.Replicas {
			if err := v.checkShardReplica(s, r); err != nil {
				return fmt.Errorf("shard %d: replica %q: %w", i, r.GetReplicaId(), err)
			}
			lost := r.GetState() == metav1.ReplicaState_REPLICA_STATE_LOST
			if ids[r.GetReplicaId()] {
				return fmt.Errorf("shard %d: duplicate replica %q", i, r.GetReplicaId())
			}
			if !lost && nodes[r.GetNodeId()] {
				return fmt.Errorf("shard %d: node %q has more than one replica", i, r.GetNodeId())
			}
			ids[r.GetReplicaId()] = true
			nodes[r.GetNodeId()] = nodes[r.GetNodeId()] || !lost
		}
		if s.Initial != "" && !ids[s.Initial] {
			return fmt.Errorf("shard %d: initial replica %q is not in the replica list", i, s.Initial)
		}
	}
	return nil
}

func (v *View) checkShardReplica(s *Shard, r *metav1.Replica) error {
	if _, ok := v.Node(r.GetNodeId()); !ok {
		return fmt.Errorf("node %q does not exist", r.GetNodeId())
	}
	if rej := validateReplicaID("id", r.GetReplicaId(), r.GetNodeId()); rej != nil {
		return rej
	}
	switch r.GetState() {
	case metav1.ReplicaState_REPLICA_STATE_NEW, metav1.ReplicaState_REPLICA_STATE_LOST:
		return nil
	case metav1.ReplicaState_REPLICA_STATE_STARTED:
		if s.Initial != "" {
			return fmt.Errorf("replica is marked as started, but the shard is not bootstrapped")
		}
		return nil
	default:
		return fmt.Errorf("unknown state %d", r.GetState())
	}
}

func (v *View) checkTopics() error {
	partitions := 0
	for t := range v.StoredTopics() {
		if err := ValidateName(t.Name); err != nil {
			return fmt.Errorf("topic: %w", err)
		}
		if err := acceptConfig(v.featureLevel, t.Config); err != nil {
			return fmt.Errorf("topic %s: %w", t.Name, err)
		}
		if same, ok := v.StoredTopic(t.UUID); !ok || same != t {
			return fmt.Errorf("topic %s: missing from the UUID index", t.Name)
		}
		if n := len(t.PartitionIDs); n < 1 || n > MaxPartitions {
			return fmt.Errorf("topic %s: invalid partition count %d: must be between 1 and %d", t.Name, n, MaxPartitions)
		}
		if t.RestoreID >= v.nextPartition || t.Trashed() && (t.Mirror != nil || v.featureLevel < FeatureLevelUndelete) {
			return fmt.Errorf("topic %s: invalid restore id %d, or cannot be in the trash", t.Name, t.RestoreID)
		}
		key := t.key()
		for number, id := range t.PartitionIDs {
			p, ok := v.Partition(id)
			if !ok || p.topic != key || int(p.Number) != number || id >= v.nextPartition {
				return fmt.Errorf("topic %s: partition %d refers to id %d, which is not allocated to it", t.Name, number, id)
			}
			if err := v.checkPartition(p); err != nil {
				return fmt.Errorf("topic %s: partition %d: %w", t.Name, number, err)
			}
		}
		partitions += len(t.PartitionIDs)
	}
	if topics := v.NumTopics() + v.NumTrashedTopics(); partitions != v.partitions.Len() || topics != v.topicsByUUID.Len() {
		return fmt.Errorf("found %d partitions in %d topics, but the indexes hold %d partitions and %d topics",
			partitions, topics, v.partitions.Len(), v.topicsByUUID.Len())
	}
	return nil
}

// checkPartition verifies that the partition's segments are contiguous and end at UploadedEnd.
func (v *View) checkPartition(p *Partition) error {
	if p.Shard >= v.NumShards() || v.ShardState(p.Shard) == ShardRetired || p.LogStart < 0 || p.UploadedEnd < 0 {
		return fmt.Errorf("invalid shard %d, log start offset %d or uploaded end offset %d", p.Shard, p.LogStart, p.UploadedEnd)
	}
	if p.Tombstones.End < 0 || p.Tombstones.End > p.CompactedEnd || p.CompactedEnd > p.UploadedEnd {
		return fmt.Errorf("tombstones end at offset %d, compaction at %d and uploads at %d; expected ascending offsets", p.Tombstones.End, p.CompactedEnd, p.UploadedEnd)
	}
	if len(p.Segments) == 0 {
		if p.UploadedEnd > p.LogStart {
			return fmt.Errorf("no segments cover offsets %d to %d", p.LogStart, p.UploadedEnd)
		}
		return nil
	}
	if first := p.Segments[0]; first.BaseOffset > p.LogStart || first.EndOffset <= p.LogStart {
		return fmt.Errorf("first segment (offsets %d to %d) does not contain log start offset %d", first.BaseOffset, first.EndOffset, p.LogStart)
	}
	var bytes int64
	for i, s := range p.Segments {
		if s.BaseOffset < 0 || s.EndOffset <= s.BaseOffset {
			return fmt.Errorf("segment %d has an invalid offset range %d to %d", i, s.BaseOffset, s.EndOffset)
		}
		if i > 0 && p.Segments[i-1].EndOffset != s.BaseOffset {
			return fmt.Errorf("segment %d starts at offset %d, but the previous segment ends at %d", i, s.BaseOffset, p.Segments[i-1].EndOffset)
		}
		bytes += int64(s.SizeBytes)
	}
	if end := p.Segments[len(p.Segments)-1].EndOffset; end != p.UploadedEnd {
		return fmt.Errorf("last segment ends at offset %d, but the uploaded end offset is %d", end, p.UploadedEnd)
	}
	if bytes != p.segmentBytes {
		return fmt.Errorf("segments total %d bytes, but the recorded size is %d", bytes, p.segmentBytes)
	}
	return nil
}

func (v *View) checkDeleted() error {
	for _, t := range v.DeletedTopics() {
		if _, ok := v.StoredTopic(t.UUID); ok {
			return fmt.Errorf("deleted topic %q still exists", t.Name)
		}
		if len(t.PendingShards) == 0 {
			return fmt.Errorf("deleted topic %q has no pending shards", t.Name)
		}
		if !slices.IsSorted(t.PendingShards) {
			return fmt.Errorf("deleted topic %q: pending shards %v are not sorted", t.Name, t.PendingShards)
		}
		for _, id := range t.PartitionIDs {
			if _, ok := v.Partition(id); ok {
				return fmt.Errorf("deleted topic %q: partition id %d is in use", t.Name, id)
			}
			if id >= v.nextPartition {
				return fmt.Errorf("deleted topic %q: partition id %d was never allocated", t.Name, id)
			}
		}
	}
	return nil
}

// checkReferences verifies the page references and the release queues.
func (v *View) checkReferences() error {
	if counted := v.countSealed(); counted != v.sealed {
		return fmt.Errorf("page references total %+v, but the recorded totals are %+v", counted, v.sealed)
	}
	var previous Reference
	for ref := range v.References() {
		p, exists := v.Partition(ref.PartitionID)
		switch {
		case !IsPage(ref.Object) || ref.Page.Segments < 1 || ref.Page.Segments > MaxPageEntries || ref.EndOffset <= ref.BaseOffset:
			return fmt.Errorf("page %q: invalid reference to %d segments with offsets %d to %d",
				ref.Object, ref.Page.Segments, ref.BaseOffset, ref.EndOffset)
		case ref.Page.LastGeneration >= v.generations.FirstUnswept:
			return fmt.Errorf("page %q: has objects of generation %d, which is not swept", ref.Object, ref.Page.LastGeneration)
		case ref.DeletedMs == 0 && (!exists || ref.EndOffset <= p.LogStart || ref.EndOffset >= p.UploadedEnd):
			return fmt.Errorf("page %q: has the last segment of partition id %d, or no retained one", ref.Object, ref.PartitionID)
		case ref.DeletedMs != 0 && exists && ref.EndOffset > p.LogStart:
			return fmt.Errorf("page %q: is released, but has retained offsets of partition id %d", ref.Object, ref.PartitionID)
		case ref.DeletedMs != 0 && previous.DeletedMs != 0 && ref.PartitionID == previous.PartitionID && ref.BaseOffset < previous.EndOffset:
			return fmt.Errorf("page %q: is out of order in the release queue of partition id %d", ref.Object, ref.PartitionID)
		}
		previous = ref
	}
	return nil
}

// checkObjects verifies that the reference count of each object matches the manifest.
func (v *View) checkObjects() error {
	live := make(map[string]uint32, v.objects.Len())
	for p := range v.partitions.Values() {
		for i := range p.Segments {
			live[p.Segments[i].Object]++
		}
	}
	for queue := range v.ReleaseQueues() {
		for i := range queue {
			live[queue[i].Object]++
		}
	}
	unused := 0
	for name, o := range v.objects.All() {
		if live[name] != o.live {
			return fmt.Errorf("object %q: has %d live segments, but its reference count is %d", name, live[name], o.live)
		}
		delete(live, name)
		if _, ok := v.dropped.Get(name); ok {
			return fmt.Errorf("object %q: is both tracked and marked for deletion", name)
		}
		if _, ok := v.unused.Get(name); ok == o.listed() {
			return fmt.Errorf("object %q: has %d live segments, which contradicts the unused set (listed: %t)", name, o.live, ok)
		}
		if _, ok := v.split.Get(name); ok != o.isSplit() {
			return fmt.Errorf("object %q: has %d sealed segments, which contradicts the split set (listed: %t)", name, o.sealed, ok)
		}
		if !o.listed() {
			unused++
		}
	}
	if len(live) > 0 || unused != v.unused.Len() {
		return fmt.Errorf("manifest refers to %d unknown objects; unused set has %d entries, expected %d", len(live), v.unused.Len(), unused)
	}
	return nil
}
