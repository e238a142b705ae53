package kafka

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/fsm"
)

// fillRandomly sets every field, including the tagged ones.
func fillRandomly(v reflect.Value, rng *rand.Rand) {
	switch v.Kind() {
	case reflect.Struct:
		if tags, ok := reflect.TypeAssert[*kmsg.Tags](v.Addr()); ok {
			tags.Set(99, []byte("unknown"))
			return
		}
		for _, field := range v.Fields() {
			fillRandomly(field, rng)
		}
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fillRandomly(v.Elem(), rng)
	case reflect.String:
		v.SetString(strings.Repeat("s", rng.IntN(200)))
	case reflect.Slice:
		n := rng.IntN(4)
		v.Set(reflect.MakeSlice(v.Type(), n, n))
		for i := range n {
			fillRandomly(v.Index(i), rng)
		}
	default:
		change(v)
	}
}

func TestLayoutsMatchTheEncoder(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for key, a := range apis() {
		for version := a.min; version <= a.max; version++ {
			for i := range 20 {
				req := key.Request()
				if i > 0 {
					fillRandomly(reflect.ValueOf(req).Elem(), rng)
				}
				req.SetVersion(version)
				body := req.AppendTo([]byte{})
				_, rest, err := measure(req, body)
				require.NoError(t, err, "%s v%d", key.Name(), version)
				require.Empty(t, rest, "%s v%d", key.Name(), version)
				if len(body) > 0 {
					_, _, err = measure(req, body[:len(body)-1])
					require.ErrorIs(t, err, errTruncated, "%s v%d", key.Name(), version)
				}
			}
		}
	}
}

func TestOnlyRequestsOfNearlyEmptyElementsAreTooExpensive(t *testing.T) {
	check := func(req kmsg.Request) error {
		req.SetVersion(apis()[kmsg.Key(req.Key())].max)
		body := req.AppendTo(nil)
		cost, _, err := measure(req, body)
		require.NoError(t, err)
		return cost.check(kmsg.Key(req.Key()), len(body), fsm.New().View())
	}
	groups, partitions := make([]string, freeElements), make([]int32, fsm.MaxPartitions)
	require.ErrorContains(t, check(&kmsg.DescribeGroupsRequest{Groups: groups}), "too many elements")
	for i := range groups {
		groups[i] = fmt.Sprint("g", i)
	}
	require.NoError(t, check(&kmsg.DescribeGroupsRequest{Groups: groups}))
	require.NoError(t, check(&kmsg.FindCoordinatorRequest{CoordinatorKeys: groups}))
	require.ErrorContains(t, check(&kmsg.DescribeGroupsRequest{Groups: slices.Repeat(groups, 2)}), "too many elements")

	require.NoError(t, check(&kmsg.DeleteTopicsRequest{Topics: make([]kmsg.DeleteTopicsRequestTopic, freeTopics)}))
	require.ErrorContains(t, check(&kmsg.DeleteTopicsRequest{Topics: make([]kmsg.DeleteTopicsRequestTopic, freeElements)}), "too many")

	fetch := &kmsg.FetchRequest{Topics: []kmsg.FetchRequestTopic{{Partitions: make([]kmsg.FetchRequestTopicPartition, fsm.MaxPartitions)}}}
	require.NoError(t, check(fetch))
	fetch.Topics = slices.Repeat(fetch.Topics, 5)
	require.ErrorContains(t, check(fetch), "too many elements")

	offsets := &kmsg.OffsetFetchRequest{Groups: []kmsg.OffsetFetchRequestGroup{{
		Group: "g", Topics: []kmsg.OffsetFetchRequestGroupTopic{{Topic: "t", Partitions: partitions}},
	}}}
	require.NoError(t, check(offsets))
	offsets.Groups = slices.Repeat(offsets.Groups, 10)
	require.ErrorContains(t, check(offsets), "too many elements")

	create := &kmsg.CreateTopicsRequest{}
	configs := slices.Repeat([]kmsg.CreateTopicsRequestTopicConfig{{Name: "retention.ms", Value: new("1")}}, 10)
	for _, name := range groups[:20_000] {
		create.Topics = append(create.Topics, kmsg.CreateTopicsRequestTopic{Topic: name, Configs: configs})
	}
	require.NoError(t, check(create))
	assignment := slices.Repeat([]kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{1, 2, 3}}}, fsm.MaxPartitions)
	create.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: "t", ReplicaAssignment: assignment}}
	require.NoError(t, check(create))

	tagged := kmsg.NewPtrApiVersionsRequest()
	for tag := range uint32(100_000) {
		tagged.UnknownTags.Set(tag, nil)
	}
	require.ErrorContains(t, check(tagged), "too many elements")
}

func TestRepeatedQueriesAreDropped(t *testing.T) {
	req := &kmsg.DescribeGroupsRequest{Groups: append(slices.Repeat([]string{"a"}, 1000), "b")}
	dropRepeatedQueries(req)
	require.Equal(t, append(slices.Repeat([]string{"a"}, 1+maxRepeatedQueries), "b"), req.Groups)

	topics := []kmsg.OffsetFetchRequestTopic{{Topic: "t", Partitions: make([]int32, 1000)}, {Topic: "t", Partitions: []int32{0, 1}}}
	dropRepeatedQueries(&kmsg.OffsetFetchRequest{Topics: topics})
	require.Len(t, topics[0].Partitions, 1+maxRepeatedQueries)
	require.Equal(t, []int32{1}, topics[1].Partitions)
}

func TestErrorOfEachPartitionDoesNotRepeatALongName(t *testing.T) {
	require.Less(t, len(locate.TopicNotFound(strings.Repeat("t", 32_000)).Message), 300)
}

func TestWaitingRequestsHoldOnlyTheirDecodedForm(t *testing.T) {
	cost, view := requestCost{decodedBytes: 100, outer: 2, inner: 3}, fsm.New().View()
	for _, key := range []kmsg.Key{kmsg.ShareFetch, kmsg.JoinGroup, kmsg.SyncGroup} {
		require.Equal(t, 100, cost.heldBytes(key, view), key.Name())
	}
	require.Equal(t, 100+2*outerBytes+3*innerBytes, cost.heldBytes(kmsg.Metadata, view))
	require.Equal(t, 100+3*outerBytes, cost.heldBytes(kmsg.Fetch, view), "the partitions do not exist")
}
