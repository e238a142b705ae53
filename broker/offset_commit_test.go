package broker

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/group"
)

func TestCommitOptions(t *testing.T) {
	const ok, outOfRange, notFound = reason.None, reason.OffsetOutOfRange, reason.PartitionNotFound
	for name, tt := range map[string]struct {
		commit OffsetCommit
		want   []reason.Reason
		stored int
	}{
		"one rejection fails the request": {OffsetCommit{}, []reason.Reason{outOfRange, outOfRange, outOfRange}, 0},
		"partial":                         {OffsetCommit{AllowPartial: true}, []reason.Reason{ok, outOfRange, notFound}, 1},
		"partial without a range check":   {OffsetCommit{AllowPartial: true, SkipRangeCheck: true}, []reason.Reason{ok, ok, notFound}, 2},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.Meta.CreateTopic(t, "t", 2, nil)
			partitions := []PartitionCommit{{Partition: 0}, {Partition: 1, Offset: group.Offset{Offset: 5}}, {Partition: 2}}
			tt.commit.Group, tt.commit.Topics = "g", []TopicCommit{{Topic: "t", Partitions: partitions}}

			err := f.CommitOffsets(t.Context(), &tt.commit)
			require.Equal(t, tt.commit.AllowPartial, err == nil, "%v", err)
			for i, want := range tt.want {
				if want == ok {
					require.NoError(t, partitions[i].Err)
				} else {
					brokertest.RequireReason(t, want, partitions[i].Err)
				}
			}
			stored, err := f.Shards[f.Coordinator(t, "g")].GroupCoordinator().Offsets(t.Context(), "g", nil)
			require.NoError(t, err)
			require.Len(t, stored, tt.stored)
		})
	}
}
