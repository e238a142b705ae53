package mirror_test

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streamhouse/streamhouse/integration/harness"
)

func TestRecordsAndGroupsMoveInFromKafka(t *testing.T) {
	source := sharedSource(t)
	names := source.writeShapes("move")
	source.requireAllShapes(names)
	moveShapesIn(t, source, startTarget(t, harness.Options{}), names)
}

// moveShapesIn follows a migration from the creation of the mirror to its deletion.
func moveShapesIn(t *testing.T, source *side, c *target, names shapes) {
	t.Helper()
	topics, group := names.topics(), names.plain+"-readers"
	source.commit(group, names.plain, 1, 1, 1, 1, 1)
	flags := []string{"--groups", group}
	for _, topic := range topics {
		flags = append(flags, "--topics", topic)
	}
	c.createMirror("old", source, flags...)
	c.awaitCopied("old", source, topics...)
	t.Logf("%d records of the history are equal", requireEqualRecords(t, source, c.side, topics...))
	require.ErrorIs(t, c.produceWith(c.newClient(), numberedRecords(names.plain, 0, 1)...), kerr.PolicyViolation)

	source.write(names.plain, 0, 50)
	source.writeInterleavedTransactions(names.transactional, 0)
	source.trim(names.trimmed, 1, 150)
	c.awaitCopied("old", source, topics...)
	eventually(t, "the copy follows the log start offsets", func() error {
		if want, got := source.starts(names.trimmed), c.starts(names.trimmed); !slices.Equal(want, got) {
			return fmt.Errorf("the copy starts at %v, and the source at %v", got, want)
		}
		return nil
	})
	t.Log(c.run("mirror", "verify", "old"))

	offsets := []int64{220, 10, 20, 30, 199}
	source.commit(group, names.plain, offsets...)
	require.Equal(t, offsets, c.firstOffsetsOfMember(group, names.plain), "the group continues after its last commit at the source")

	source.write(names.plain, 1, 50)
	c.promote("old")
	t.Logf("%d records are equal after the promotion", requireEqualRecords(t, source, c.side, topics...))
	c.run("mirror", "delete", "old")
	for _, topic := range topics {
		var written []*kgo.Record
		ends := source.ends(topic)
		for p := range ends {
			written = append(written, numberedRecords(topic, int32(p), 1)...)
		}
		c.produce(written...)
		for p, records := range c.read(topic) {
			last := records[len(records)-1]
			require.Equal(t, ends[p], last.Offset, "the first write to %s/%d", topic, p)
			require.Equal(t, written[p].Value, last.Value)
		}
	}
}

// firstOffsetsOfMember joins a group, and returns the first offset that it receives from each partition.
func (s *side) firstOffsetsOfMember(group, topic string) []int64 {
	s.t.Helper()
	member := s.newClient(kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic), kgo.DisableAutoCommit())
	defer member.Close()
	ctx, cancel := context.WithTimeout(s.t.Context(), waitTimeout)
	defer cancel()
	first := slices.Repeat([]int64{-1}, len(s.ends(topic)))
	for slices.Contains(first, -1) {
		fetches := member.PollFetches(ctx)
		require.NoError(s.t, fetches.Err(), "first offsets so far: %v", first)
		for r := range fetches.RecordsAll() {
			if first[r.Partition] < 0 {
				first[r.Partition] = r.Offset
			}
		}
	}
	return first
}
