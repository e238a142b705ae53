//nolint:thelper // The functions that get a fixture are tests, whose failures must report their own lines.
package queue

import (
	"bytes"
	"encoding/hex"
	"maps"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/internal/deadletter"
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
				{Key: "__dlq.original.id", Value: []byte(deadletter.ID(consumedRecord(&f.recordsOf(f.ids[1])[i])))},
				{Key: "__dlq.original.topic.id", Value: []byte(hex.EncodeToString(f.jobs.UUID[:]))},
				{Key: "__dlq.original.state", Value: []byte("omitted")},
			}}, letters[i])
		}
		require.Zero(t, f.stats(f.ids[1]).Lag())
	})
}

func TestJobThatIsTooLargeForALetterWaitsAlone(t *testing.T) {
	everywhere(t, func(t *testing.T, f *fixture) {
		dead := f.createLetterTopic(1, configs{fsm.ConfigMaxMessageBytes: "400000", "confluent.value.schema.validation": "true"})
		f.Meta.CreateQueue(t, "q", withCopies, "jobs")
		for _, size := range []int{300_000, 399_997, 399_996, 5} {
			f.storeRecords(f.ids[1], record.Record{Key: []byte("k"), Value: bytes.Repeat([]byte("v"), size), Headers: []record.Header{{Key: "own"}}})
		}
		f.rejectAll()
		sizes := func() (all []int) {
			f.advance(time.Minute)
			for _, l := range f.recordsOf(dead[0]) {
				all = append(all, len(l.Value))
				require.Equal(t, record.Header{Key: "own"}, l.Headers[len(l.Headers)-1])
			}
			return all
		}
		require.Equal(t, []int{300_000, 399_996, 5}, sizes())
		require.EqualValues(t, 1, f.stats(f.ids[1]).Dead)
		require.Regexp(t, `offset 1 needs 400001 bytes.*400000.*max.message.bytes.*copy.record.enable`, f.stats(f.ids[1]).DeadLetterError)
		f.Meta.MustApply(t, fsm.NewCommand(&metav1.AlterTopic{Name: "dead", SetConfig: configs{fsm.ConfigMaxMessageBytes: "400001"}}))
		require.Equal(t, []int{300_000, 399_996, 5, 399_997}, sizes())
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
		require.Regexp(t, `^table/0/0/q= table/0/1/q/[0-9a-f]{32}=value table/0/2/q=$`, strings.Join(got, " "))
		require.Contains(t, f.recordsOf(dead[0])[0].Headers, record.Header{Key: "__dlq.original.state", Value: []byte("gone")})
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
		require.Contains(t, letters[0].Headers, record.Header{Key: "__dlq.errors.offset", Value: []byte("1")})
	})
}

func TestLetterNamesAnUnusableDueTime(t *testing.T) {
	remotely(t, func(t *testing.T, f *fixture) {
		dead := f.createLetterTopic(1, nil)
		f.Meta.CreateQueue(t, "q", configs{groupconfig.DeadLetterTopic: "dead", groupconfig.DelayEnable: "true"}, "jobs")
		for _, value := range []string{"tomorrow", "2199-01-01T00:00:00Z"} {
			f.storeRecords(f.ids[0], record.Record{Headers: []record.Header{{Key: share.DeliverAtHeader, Value: []byte(value)}}})
		}
		require.Empty(t, f.drain())
		letters := f.recordsOf(dead[0])
		require.Regexp(t, `"tomorrow".* malformed.*RFC 3339`, string(letters[0].Headers[5].Value))
		require.Regexp(t, `"2199-01-01T00:00:00Z".* too late.*queue\.retention\.ms`, string(letters[1].Headers[5].Value))
	})
}

func TestDenyForEveryoneStopsLetters(t *testing.T) {
	remotely(t, func(t *testing.T, f *fixture) {
		dead := f.createLetterTopic(1, nil)
		f.Meta.CreateQueue(t, "q", withLetters, "jobs")
		deny := func(user string) access.ACL {
			return access.ACL{User: user, Operation: access.Write, Type: access.Topics, Name: "de", Prefix: true, Deny: true}
		}
		f.enforce(readQueue, readTopic("jobs"), deny(access.Anonymous), deny(access.Wildcard))
		f.storeMany(f.ids[0], 1)
		f.rejectAll()
		require.Contains(t, f.stats(f.ids[0]).DeadLetterError, "denies everyone")
		require.Empty(t, f.recordsOf(dead[0]))
		f.revoke(deny(access.Wildcard))
		f.advance(time.Minute)
		require.Len(t, f.recordsOf(dead[0]), 1)
	})
}

type origin struct {
	queue, topic string
	partition    int32
	offset       int64
}

// letterOf returns a letter with only Kafka's headers. It is a little younger than the topics and records of the fixture.
func letterOf(o origin) record.Record {
	f := &deadletter.Failure{Origin: deadletter.Origin{Queue: o.queue, Topic: o.topic, Partition: o.partition, Offset: o.offset}}
	return record.Record{TimestampMs: 100, Headers: storedRecord(deadletter.Encode(f, deadletter.Format{})).Headers[:6]}
}
