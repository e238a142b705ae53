// Package mirrortest builds the metadata commands with which a test puts a topic under a mirror that has no source.
package mirrortest

import (
	"crypto/sha256"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
)

// Name is the name of the mirror.
const Name = "old"

// Create creates the mirror. With keep, the retention of its topics applies.
func Create(keep bool) *metav1.Command {
	spec := &metav1.MirrorSpec{Source: []string{"source.invalid:9092"}, Topics: []string{".*"}, IntervalMs: 1000, Keep: keep}
	return command(&metav1.ChangeMirror{Change: &metav1.ChangeMirror_Create_{Create: &metav1.ChangeMirror_Create{Spec: spec}}})
}

// AddTopic creates a mirrored topic with one partition.
func AddTopic(topic string, config map[string]string) *metav1.Command {
	add := &metav1.ChangeMirror_AddTopic{Name: topic, Uuid: uuidOf(topic), Partitions: 1, Config: config}
	return command(&metav1.ChangeMirror{Change: &metav1.ChangeMirror_AddTopic_{AddTopic: add}})
}

// BeginPromotion marks a topic as promoting.
func BeginPromotion(topic string) *metav1.Command {
	begin := &metav1.ChangeMirror_BeginPromotion{DeadlineMs: 2}
	return command(&metav1.ChangeMirror{Topics: [][]byte{uuidOf(topic)}, Change: &metav1.ChangeMirror_BeginPromotion_{BeginPromotion: begin}})
}

// Promote forces the promotion of a topic.
func Promote(topic string) *metav1.Command {
	promote := &metav1.ChangeMirror_Promote{Force: true}
	return command(&metav1.ChangeMirror{Topics: [][]byte{uuidOf(topic)}, Change: &metav1.ChangeMirror_Promote_{Promote: promote}})
}

// Commit extends a partition up to end with a mirrored segment, which it does not store. The offsets from dataEnd on are
// markers or gaps.
func Commit(object string, p *fsm.Partition, dataEnd, end int64) *metav1.Command {
	e := &metav1.SegmentEntry{PartitionId: p.ID, BaseOffset: p.NextBase(), EndOffset: end, SizeBytes: 500, MaxTimestampMs: 5, Mirrored: true}
	if dataEnd < end || p.HasTransactions() {
		e.Transactions = &metav1.SegmentTransactions{DataEnd: dataEnd}
	}
	return fsm.NewCommand(&metav1.CommitSegments{Object: object, ObjectBytes: 1000, Shard: p.Shard, Segments: []*metav1.SegmentEntry{e}, TimeMs: 1})
}

func command(c *metav1.ChangeMirror) *metav1.Command {
	c.Name, c.Id, c.TimeMs = Name, "id", 1
	return fsm.NewCommand(c)
}

func uuidOf(topic string) []byte {
	sum := sha256.Sum256([]byte(topic))
	return sum[:16]
}
