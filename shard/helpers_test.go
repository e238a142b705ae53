package shard

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/shard/group"
	"github.com/streamhouse/streamhouse/storage/record"
)

// batchConfig describes a test batch of n records. The batch has a producer if id is not negative.
type batchConfig struct {
	n     int
	id    int64
	epoch int16
	seq   int32
	value string
}

func buildBatch(tb testing.TB, c batchConfig) record.Batch {
	tb.Helper()
	b := record.NewBuilder(record.BuilderConfig{ProducerID: c.id, ProducerEpoch: c.epoch, BaseSequence: c.seq})
	for i := range c.n {
		b.Append(record.Record{TimestampMs: 1000 + int64(i), Value: fmt.Appendf(nil, "%s%d", c.value, i)})
	}
	batch, err := b.Build()
	require.NoError(tb, err)
	return bytes.Clone(batch)
}

// plainBatch returns a batch of n records without a producer.
func plainBatch(tb testing.TB, n int, value string) record.Batch {
	tb.Helper()
	return buildBatch(tb, batchConfig{n: n, id: -1, value: value})
}

func newMemBatch(tb testing.TB, base int64, n int) memBatch {
	tb.Helper()
	return memBatch{base: base, data: plainBatch(tb, n, "v")}
}

func encodeCommit(timeMs int64, c group.Commit) []byte {
	kind, body := c.Encode()
	return append(appendHeader(nil, entryKind(kind), timeMs), body...)
}

func encodeGroup(timeMs int64, cmd group.Command) ([]byte, error) {
	body, err := cmd.Encode()
	return append(appendHeader(nil, kindGroup, timeMs), body...), err
}

// group returns the snapshot item of a group, or nil if the group does not exist or never had members.
func (m *testFSM) group(name string) *metav1.ShardGroup {
	for _, item := range m.fsm.state.groups.Items(nil) {
		if g := item.GetGroup(); g.GetGroup() == name {
			return g
		}
	}
	return nil
}

// members returns the members of all groups.
func (m *testFSM) members() []*metav1.ShardGroupMember {
	var all []*metav1.ShardGroupMember
	for _, item := range m.fsm.state.groups.Items(nil) {
		if member := item.GetGroupMember(); member != nil {
			all = append(all, member)
		}
	}
	return all
}
