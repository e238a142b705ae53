package deadletter

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

type (
	job     = streamhousev1.ConsumedRecord
	headers = []*streamhousev1.Header
)

var origin = Origin{Queue: "q", Topic: "jobs", Partition: 1, Offset: 7}

// distinctJobs differ from each other in little.
func distinctJobs() []*job {
	a := []byte("a")
	jobs := []*job{
		{},
		{TimestampMs: -1},
		{Key: []byte{}},
		{Value: []byte{}},
		{Key: a},
		{Value: a},
		{Key: origin.key()},
		{Headers: headers{{}}},
		{Headers: headers{{Key: "a"}}},
		{Headers: headers{{Value: a}}},
		{Headers: headers{{Key: "a", Value: []byte{}}}},
		{Headers: headers{{Key: "a"}, {Key: "a"}}},
		{Headers: headers{{Key: "a"}, {Key: "b"}}},
		{Headers: headers{{Key: "b"}, {Key: "a"}}},
	}
	for range 2 { // a letter as a job, and a letter of that
		other := &Failure{Origin: Origin{Queue: "other", Topic: "t"}, Original: jobs[len(jobs)-1]}
		jobs = append(jobs, Encode(other, Format{Copy: true, Compacted: true}))
	}
	return jobs
}

func TestCopiesAreLossless(t *testing.T) {
	for _, compacted := range []bool{false, true} {
		for _, want := range distinctJobs() {
			letter := Encode(&Failure{Origin: origin, Partitions: 3, Original: want}, Format{Copy: true, Compacted: compacted})
			require.True(t, !compacted || letter.Key != nil && letter.Value != nil)
			letter.TimestampMs = 99
			got, ok := Parse(letter)
			require.True(t, ok)
			require.Equal(t, origin, got.Origin)
			require.Equal(t, 3, got.Partitions)
			require.True(t, proto.Equal(want, got.Copy), "got %v; want %v", got.Copy, want)
		}
	}
}

func TestLetterMatchesOnlyItsOriginal(t *testing.T) {
	jobs, keys := distinctJobs(), make(map[string]bool)
	for i, original := range jobs {
		letter := Encode(&Failure{Origin: origin, Original: original}, Format{Compacted: true})
		l, _ := Parse(letter)
		require.Nil(t, l.Copy)
		for k, other := range jobs {
			require.Equal(t, i == k, l.Matches(other), "%v and %v", original, other)
		}
		keys[string(letter.GetKey())] = true
	}
	require.Len(t, keys, len(jobs), "compaction must keep the letters of all records that an offset has had")
	gone, _ := Parse(Encode(&Failure{Origin: origin}, Format{Copy: true}))
	require.Nil(t, gone.Copy)
	require.False(t, gone.Matches(&job{}))
}

func TestIDIsStable(t *testing.T) {
	require.Equal(t, "d61910e9942301f667387b03d673b37a", ID(&job{Offset: 9, TimestampMs: 1, Key: []byte("k"), Headers: headers{{Key: "h", Value: []byte("v")}}}))
}

func TestOriginsRoundTrip(t *testing.T) {
	rng := rand.New(rand.NewPCG(3, 4))
	for range 500 {
		want := Origin{"q", "jobs", int32(rng.Uint32()) >> rng.IntN(32), int64(rng.Uint64()) >> (1 + rng.IntN(63))}
		got, ok := Parse(Encode(&Failure{Origin: want}, Format{}))
		require.Equal(t, want.Partition >= 0 && want.Offset >= 0, ok)
		require.Equal(t, ok, want == got.Origin)
	}
}

func FuzzParse(f *testing.F) {
	f.Add("jobs", "0", "7", stateCopied)
	f.Add("jobs", "2147483648", "9223372036854775807", "")
	f.Fuzz(func(t *testing.T, topic, partition, offset, state string) {
		l, ok := Parse(&job{Headers: headers{
			{Key: HeaderQueue, Value: []byte("q")},
			{Key: headerTopic, Value: []byte(topic)},
			{Key: headerPartition, Value: []byte(partition)},
			{Key: headerOffset, Value: []byte(offset)},
			{Key: headerState, Value: []byte(state)},
		}})
		require.True(t, !ok || l.Partition >= 0 && l.Offset+1 > 0 && l.Topic != "")
	})
}
