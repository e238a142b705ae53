package classic

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// checkSubscription checks that a member with any metadata can decode the assignment that is encoded for it.
func checkSubscription(t *testing.T, metadata []byte) {
	t.Helper()
	s, _ := ParseSubscription(metadata)
	require.True(t, slices.IsSorted(s.Topics))
	partitions := []TopicPartitions{{"t", []int32{0, 2}}}
	m := Member{Assignment: EncodeAssignment(partitions, metadata)}
	require.Equal(t, partitions, m.Assigned())
	require.LessOrEqual(t, int(m.Assignment[0])<<8|int(m.Assignment[1]), 3)
}

func TestSubscriptionsOfEveryVersionAreParsed(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 500 {
		sent := kmsg.ConsumerMemberMetadata{Version: int16(random.IntN(6)), Rack: new("r")}
		var owned []TopicPartitions
		for i := range 1 + random.IntN(4) {
			topic, partitions := "t"+strconv.Itoa(i), []int32{random.Int32()}
			sent.Topics = append(sent.Topics, topic)
			if sent.Version >= 1 {
				sent.OwnedPartitions = append(sent.OwnedPartitions, kmsg.ConsumerMemberMetadataOwnedPartition{Topic: topic, Partitions: partitions})
				owned = append(owned, TopicPartitions{topic, partitions})
			}
		}
		metadata := sent.AppendTo(nil)
		got, ok := ParseSubscription(metadata)
		require.True(t, ok)
		require.Equal(t, sent.Topics, got.Topics)
		require.Equal(t, owned, got.Owned)
		require.Equal(t, sent.Version >= 3, got.Rack == "r")

		metadata[random.IntN(len(metadata))] ^= byte(random.Uint32())
		checkSubscription(t, metadata[:random.IntN(len(metadata)+1)])
	}
}

func FuzzSubscription(f *testing.F) {
	f.Add((&kmsg.ConsumerMemberMetadata{Version: 3, Topics: []string{"t"}}).AppendTo(nil))
	f.Fuzz(checkSubscription)
}
