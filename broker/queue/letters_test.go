//nolint:thelper // The functions that get a fixture are tests, whose failures must report their own lines.
package queue

import (
	"bytes"
	"maps"
	"math/rand/v2"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/share"
	"github.com/streamhouse/streamhouse/storage/record"
)

var (
	withLetters = configs{groupconfig.DeadLetterTopic: "dead", groupconfig.DeliveryLimit: "2"}
	withCopies  = configs{groupconfig.DeadLetterTopic: "dead", groupconfig.DeadLetterCopy: "true"}
)

// createLetterTopic creates the topic "dead", and returns the ids of its partitions.
func (f *fixture) createLetterTopic(partitions uint32, more configs) []uint64 {
	f.t.Helper()
	config := configs{fsm.ConfigDeadLetters: "true"}
	maps.Copy(config, more)
	return f.Meta.CreateTopic(f.t, "dead", partitions, config).PartitionIDs
}

// rejectAll rejects all records, and waits for their letters.
func (f *fixture) rejectAll() {
	f.t.Helper()
	f.mustSettle(reject, f.drain())
	synctest.Wait()
}

func (f *fixture) recordsOf(id uint64) (records []record.Record) {
	f.t.Helper()
	synctest.Wait()
	p, _ := f.Meta.View().Partition(id)
	for _, b := range f.Shards[p.Shard].Batches(f.t, id) {
		for r, err := range b.All() {
			require.NoError(f.t, err)
			records = append(records, r)
		}
	}
	return records
}

func TestLettersHaveKafkasHeaders(t *testing.T) {
	everywhere(t, func(t *testing.T, f *fixture) {
		dead := f.createLetterTopic(3, nil)
		f.Meta.CreateQueue(t, "q", withLetters, "jobs")
		f.enforce(readQueue, readTopic("jobs"))
		f.storeMany(f.ids[1], 2)
		f.mustSettle(reject, f.receive(1))
		f.mustSettle(release, f.receive(1))
		f.mustSettle(release, f.receive(1))
		letters := f.recordsOf(dead[1])
		require.Len(t, letters, 2)
		for i, message := range []string{"Offset rejected by client.", "Offset delivery count exceeded the threshold."} {
			require.Equal(t, record.Record{Offset: int64(i), TimestampMs: time.Now().UnixMilli(), Headers: []record.Header{
				{Key: "__dlq.errors.topic", Value: []byte("jobs")},
				{Key: "__dlq.errors.partition", Value: []byte("1")},
				{Key: "__dlq.errors.offset", Value: []byte(strconv.Itoa(i))},
				{Key: "__dlq.errors.group", Value: []byte("q")},
				{Key: "__dlq.errors.delivery.count", Value: []byte(strconv.Itoa(i + 1))},
				{Key: "__dlq.errors.message", Value: []byte(message)},
			}}, letters[i])
		}
		require.Zero(t, f.stats(f.ids[1]).Lag())
	})
}

func TestLettersCopyWhatTheTopicAccepts(t *testing.T) {
	everywhere(t, func(t *testing.T, f *fixture) {
		dead := f.createLetterTopic(1, configs{fsm.ConfigMaxMessageBytes: "400000", "confluent.value.schema.validation": "true"})
		f.Meta.CreateQueue(t, "q", withCopies, "jobs")
		for _, size := range []int{300_000, 400_000, 300_001, 5} {
			f.storeRecords(f.ids[1], record.Record{Key: []byte("k"), Value: bytes.Repeat([]byte("v"), size), Headers: []record.Header{{Key: "own"}}})
		}
		f.rejectAll()
		var sizes [][3]int
		for _, l := range f.recordsOf(dead[0]) {
			sizes = append(sizes, [3]int{len(l.Key), len(l.Value), len(l.Headers)})
		}
		require.Equal(t, [][3]int{{1, 300_000, 6}, {0, 0, 6}, {1, 300_001, 6}, {1, 5, 6}}, sizes)
	})
}

func TestLettersSurviveInACompactedTopic(t *testing.T) {
	remotely(t, func(t *testing.T, f *fixture) {
		id, dead := f.CreateCompactedTopic(t, "table"), f.createLetterTopic(1, configs{fsm.ConfigCleanupPolicy: "compact"})
		f.Meta.CreateQueue(t, "q", withCopies, "table")
		held := f.receive(3)
		f.Compact(t, id, "a", 1)
		f.mustSettle(reject, held)
		var got []string
		for _, l := range f.recordsOf(dead[0]) {
			require.NotNil(t, l.Value)
			got = append(got, string(l.Key)+"="+string(l.Value))
		}
		require.Equal(t, []string{"table/0/0/q=", "table/0/1/q=value", "table/0/2/q="}, got)
	})
}

func TestLettersWaitForTheirTopicAndTheStore(t *testing.T) {
	remotely(t, func(t *testing.T, f *fixture) {
		f.Meta.CreateQueue(t, "q", withCopies, "jobs")
		f.storeMany(f.ids[0], 1)
		f.rejectAll()
		requireStuck := func(why string) {
			f.advance(time.Minute)
			require.Contains(t, f.stats(f.ids[0]).DeadLetterError, why)
			require.EqualValues(t, 1, f.stats(f.ids[0]).Dead)
		}
		requireStuck("does not exist")
		dead := f.Meta.CreateTopic(t, "dead", 1, nil)
		requireStuck(fsm.ConfigDeadLetters)
		f.Upload(t, f.ids[0], 1)
		f.History.Fail("one", reason.New(reason.ObjectStoreUnavailable, "503"))
		f.Meta.MustApply(t, fsm.NewCommand(&metav1.AlterTopic{Name: "dead", SetConfig: configs{fsm.ConfigDeadLetters: "true"}}))
		requireStuck("read the record")
		f.History.Fail("one", nil)
		f.advance(time.Minute)
		require.Equal(t, "job", string(f.recordsOf(dead.PartitionIDs[0])[0].Value))
	})
}

func TestLettersWaitForAUsableTopicName(t *testing.T) {
	for _, name := range []string{"__dead", "my letters"} {
		remotely(t, func(t *testing.T, f *fixture) {
			f.Meta.CreateTopic(t, "__dead", 1, configs{fsm.ConfigDeadLetters: "true"})
			dead := f.createLetterTopic(1, nil)
			f.Meta.CreateQueue(t, "q", configs{groupconfig.DeadLetterTopic: name}, "jobs")
			f.storeMany(f.ids[0], 1)
			f.rejectAll()
			f.advance(time.Minute)
			require.EqualValues(t, 1, f.stats(f.ids[0]).Dead)
			require.Contains(t, f.stats(f.ids[0]).DeadLetterError, "invalid "+groupconfig.DeadLetterTopic)

			f.Meta.MustApply(t, fsm.NewCommand(&metav1.ChangeShareGroup{Group: "q", Id: 2, SetConfig: withLetters}))
			f.advance(time.Minute)
			require.Len(t, f.recordsOf(dead[0]), 1)
		})
	}
}

func TestQueueWritesNoLettersToItself(t *testing.T) {
	remotely(t, func(t *testing.T, f *fixture) {
		dead := f.createLetterTopic(1, nil)
		f.Meta.CreateQueue(t, "q", withLetters, "dead")
		f.storeMany(dead[0], 1)
		f.rejectAll()
		require.Contains(t, f.stats(dead[0]).DeadLetterError, "its own")
	})
}

func TestUndecodableRecordBecomesALetter(t *testing.T) {
	remotely(t, func(t *testing.T, f *fixture) {
		dead := f.createLetterTopic(1, nil)
		f.Meta.CreateQueue(t, "q", withCopies, "jobs")
		f.Store(t, f.ids[0], "a", "b", "c")
		f.Upload(t, f.ids[0], 3)
		f.History.Logs["one"][1][record.HeaderBytes] = 0x7f // a negative length
		require.Equal(t, []int64{0, 2}, offsetsOf(f.drain()))
		letters := f.recordsOf(dead[0])
		require.Len(t, letters, 1)
		require.Contains(t, letters[0].Headers, record.Header{Key: headerOffset, Value: []byte("1")})
	})
}

func letterOf(o origin) record.Record {
	b := letterBatch{queue: o.queue, from: locate.PartitionRef{Topic: &fsm.Topic{Name: o.topic}, Partition: &fsm.Partition{Number: o.partition}}}
	b.add(share.Letter{Offset: o.offset}, nil)
	return b.records[0]
}

func TestOriginsRoundTrip(t *testing.T) {
	rng := rand.New(rand.NewPCG(3, 4))
	for range 500 {
		want := origin{"q", "jobs", int32(rng.Uint32()) >> rng.IntN(32), int64(rng.Uint64()) >> (1 + rng.IntN(63))}
		var headers []*streamhousev1.Header
		for _, h := range letterOf(want).Headers {
			headers = append(headers, &streamhousev1.Header{Key: h.Key, Value: h.Value})
		}
		got, ok := parseOrigin(headers)
		require.Equal(t, want.partition >= 0 && want.offset >= 0, ok)
		require.Equal(t, ok, want == got)
	}
}

func FuzzParseOrigin(f *testing.F) {
	f.Add("jobs", "0", "7")
	f.Add("jobs", "2147483648", "9223372036854775807")
	f.Fuzz(func(t *testing.T, topic, partition, offset string) {
		o, ok := parseOrigin([]*streamhousev1.Header{
			{Key: headerGroup, Value: []byte("q")},
			{Key: headerTopic, Value: []byte(topic)},
			{Key: headerPartition, Value: []byte(partition)},
			{Key: headerOffset, Value: []byte(offset)},
		})
		require.True(t, !ok || o.partition >= 0 && o.offset+1 > 0 && o.topic != "")
	})
}
