package shard

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/record"
	"github.com/streamhouse/streamhouse/storage/segment"
)

func TestPageReferenceCountsAsBytesButNotAsAMerge(t *testing.T) {
	builder := record.NewBuilder(record.BuilderConfig{ProducerID: -1})
	builder.Append(record.Record{})
	batch, err := builder.Build()
	require.NoError(t, err)
	s := fsm.Segment{Object: "o", EndOffset: 1, SizeBytes: uint64(len(batch))}
	for _, element := range []fsm.Segment{s, fsm.NewReference("p", []fsm.PageEntry{{Segment: s}})} {
		p := &fsm.Partition{UploadedEnd: 1, Segments: []fsm.Segment{element}}
		require.Equal(t, segment.Merge{}, mergeOf(p, memRun{{data: batch}}))
		require.EqualValues(t, len(batch), new(partition).bytesFrom(p, 0))
	}
}
