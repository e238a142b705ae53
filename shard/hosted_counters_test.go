package shard

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"sync"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/shard/hosted"
	"github.com/streamhouse/streamhouse/shard/slots"
)

// countersRegistration is all that the shard knows about counters. TestMain adds it.
var countersRegistration = registration{
	newMachine: func(slots.Source) hosted.Machine { return counters{} },
	newLeader:  func(s *Shard) hosted.Leader { return &countersLeader{log: hostedLog[counters]{s}} },
}

// counters is a hosted state machine that is keyed by partition. It counts the steps for each partition.
type counters map[uint64]int

// counter is the content of a step or a snapshot item.
type counter struct {
	PartitionID uint64
	Count       int
}

// counterField stands for the field that a real machine declares in ShardStep and ShardSnapshotItem.
const counterField = 100_000

func withCounter[M proto.Message](m M, c counter) M {
	data, _ := json.Marshal(c)
	m.ProtoReflect().SetUnknown(protowire.AppendBytes(protowire.AppendTag(nil, counterField, protowire.BytesType), data))
	return m
}

func counterOf(m proto.Message) (c counter, ok bool, err error) {
	unknown := m.ProtoReflect().GetUnknown()
	field, _, n := protowire.ConsumeTag(unknown)
	if field != counterField {
		return c, false, nil
	}
	data, _ := protowire.ConsumeBytes(unknown[n:])
	err = json.Unmarshal(data, &c)
	return c, true, err
}

func (m counters) DecodeStep(in *metav1.ShardStep) (*hosted.Step, error) {
	c, ok, err := counterOf(in)
	if !ok || err != nil {
		return nil, err
	}
	return &hosted.Step{Partitions: []uint64{c.PartitionID}, Apply: func(hosted.Entry) (any, error) {
		m[c.PartitionID] += c.Count
		return m[c.PartitionID], nil
	}}, nil
}

func (m counters) Items(p *hosted.Part) (items []*metav1.ShardSnapshotItem) {
	for _, id := range slices.Sorted(maps.Keys(m)) {
		if p == nil || p.Partitions[id] {
			items = append(items, withCounter(&metav1.ShardSnapshotItem{}, counter{id, m[id]}))
		}
	}
	return items
}

func (m counters) Restore(item *metav1.ShardSnapshotItem) (bool, error) {
	c, ok, err := counterOf(item)
	if ok {
		m[c.PartitionID] = c.Count
	}
	return ok, err
}

func (m counters) Usage(p *hosted.Part) []slots.Usage {
	return []slots.Usage{{Name: "counters", Used: int64(len(m.Items(p))), Limit: 100}}
}

func (m counters) Adopt(from hosted.Machine, p *hosted.Part, _ func(uint64) bool) {
	for id, count := range from.(counters) {
		if p.Partitions[id] {
			m[id] = count
		}
	}
}

func (m counters) Release(p *hosted.Part) { m.Drop(p.Partitions) }

func (m counters) Drop(deleted map[uint64]bool) {
	maps.DeleteFunc(m, func(id uint64, _ int) bool { return deleted[id] })
}

// countersLeader records the calls that it gets.
type countersLeader struct {
	log hosted.StepLog[counters]

	mu    sync.Mutex
	calls []string
}

func (l *countersLeader) record(call string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.calls = append(l.calls, call)
}

func (l *countersLeader) Lead(ctx context.Context) func() {
	l.record("lead")
	return func() {
		<-ctx.Done()
		l.record("stop")
	}
}

func (l *countersLeader) Moved(p *hosted.Part) {
	if p.Partitions[moving] {
		var here bool
		l.log.Read(func(m counters) { _, here = m[moving] })
		l.record(map[bool]string{true: "here", false: "elsewhere"}[here])
	}
}

func incrementStep(partitionID uint64) *metav1.ShardStep {
	return withCounter(&metav1.ShardStep{}, counter{partitionID, 1})
}
