package kafka

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/share"
	"github.com/streamhouse/streamhouse/storage/record"
)

func TestShareFetchFollowsFeatureLevel(t *testing.T) {
	f := newFixture(t)
	for _, level := range []uint32{fsm.FeatureLevelQueues - 1, fsm.FeatureLevelQueues} {
		f.Meta.SetFeatureLevel(t, level)
		res, want := f.versions(4, 0), level == fsm.FeatureLevelQueues
		require.Equal(t, want, slices.ContainsFunc(res.ApiKeys, func(k kmsg.ApiVersionsResponseApiKey) bool { return k.ApiKey == kmsg.ShareFetch.Int16() }))
		require.Equal(t, want, slices.ContainsFunc(res.FinalizedFeatures, func(f kmsg.ApiVersionsResponseFinalizedFeature) bool { return f.Name == shareFeature }))
		require.Equal(t, want, res.FinalizedFeaturesEpoch > fsm.FeatureLevelTransactions)
	}
}

func TestShareFetchAcquireModes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newShareFixture(t, nil)
		for range 5 {
			f.store("a", "b", "c")
		}
		a := f.client("a")
		require.Equal(t, "0-2#1", a.acquire(func(r *kmsg.ShareFetchRequest) { r.MaxRecords = 1 }))
		require.Equal(t, "3-8#1 9-11#1", a.acquire(func(r *kmsg.ShareFetchRequest) { r.MaxRecords, r.BatchSize = 9, 4 }))
		require.Empty(t, a.acquire(withoutRecords))
		require.Equal(t, "12-12#1", a.acquire(func(r *kmsg.ShareFetchRequest) { r.MaxRecords, r.ShareAcquireMode = 1, recordLimit }))
	})
}

func TestShareFetchRenews(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newShareFixture(t, map[string]string{groupconfig.LockDurationMs: "4000"})
		f.store("a", "b")
		a := f.client("a")
		require.EqualValues(t, 4000, a.fetch().AcquisitionLockTimeoutMillis)
		advance(t, 3*time.Second)
		unflagged := a.fetch(withoutRecords, acking(0, 0, share.Accept), acking(1, 1, share.Renew))
		require.Equal(t, codeInvalidRequest, unflagged.Topics[0].Partitions[0].AcknowledgeErrorCode)
		require.Empty(t, a.acquire(withoutRecords, acking(1, 1, share.Renew), func(r *kmsg.ShareFetchRequest) { r.IsRenewAck = true }))
		require.Equal(t, "0-0#2", f.client("b").acquire(waitingMs(3000)))
		require.Equal(t, codeInvalidRecordState, a.accept(0).Topics[0].Partitions[0].ErrorCode)
		require.Zero(t, a.accept(1).Topics[0].Partitions[0].ErrorCode)
	})
}

func TestInvalidShareFetchOpensNoSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newShareFixture(t, nil)
		for field, change := range map[string]shareOption{
			"group":              func(r *kmsg.ShareFetchRequest) { r.GroupID = nil },
			"member_id":          func(r *kmsg.ShareFetchRequest) { r.MemberID = new("\xff") },
			"share_acquire_mode": func(r *kmsg.ShareFetchRequest) { r.ShareAcquireMode = 2 },
			"is_renew_ack":       func(r *kmsg.ShareFetchRequest) { r.IsRenewAck = true },
			"topics":             listing(0, maxSharePartitions+1),
			"opens a session":    acking(0, 0, share.Accept),
			"acknowledge types": func(r *kmsg.ShareFetchRequest) {
				acking(0, maxAcknowledgeTypes, share.Gap)(r)
				r.ShareSessionEpoch, r.Topics[0].Partitions[0].AcknowledgementBatches[0].AcknowledgeTypes = 1, make([]int8, maxAcknowledgeTypes+1)
			},
		} {
			res := f.client("a").fetch(change)
			require.Equal(t, codeInvalidRequest, res.ErrorCode, field)
			require.Contains(t, *res.ErrorMessage, field)
		}
		require.Zero(t, f.shareSessions.count())
	})
}

func TestShareFetchNeedsReadOnGroupAndTopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newShareFixture(t, nil)
		f.store("a")
		allow := func(kind access.ResourceType, name string) {
			f.Meta.MustApply(t, fsm.NewCommand(&metav1.ChangeAccess{
				Mode: string(access.Enforce), AddAcls: access.ACLsToProto([]access.ACL{{User: access.Anonymous, Host: "*", Type: kind, Name: name, Operation: access.Read}}),
			}))
		}
		allow(access.Topics, "other")
		a := f.client("a")
		require.Equal(t, codeGroupAuthorization, a.fetch().ErrorCode)
		allow(access.Groups, "q")
		require.Equal(t, codeTopicAuthorization, a.fetch(atEpoch(openingEpoch)).Topics[0].Partitions[0].ErrorCode)
		require.Equal(t, codeTopicAuthorization, a.accept(0).Topics[0].Partitions[0].ErrorCode)
		allow(access.Topics, "jobs")
		require.Equal(t, "0-0#1", a.acquire())
	})
}

func TestShareFetchAtAFormerLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newShareFixture(t, nil)
		f.store("a")
		a := f.client("a")
		require.Equal(t, "0-0#1", a.acquire())
		for _, s := range f.Shards {
			s.Set(func() { s.LeaderID = "n2/r" })
		}
		started := time.Now()
		res := a.fetch(acking(0, 0, share.Accept))
		p := res.Topics[0].Partitions[0]
		require.Equal(t, []int16{codeNotLeader, codeNotLeader}, []int16{p.ErrorCode, p.AcknowledgeErrorCode})
		require.Equal(t, []kmsg.ShareFetchResponseNodeEndpoint{{NodeID: p.CurrentLeader.LeaderID, Host: "n2", Port: 9092, Rack: new("z2")}}, res.NodeEndpoints)
		require.Equal(t, "n2", a.accept(0).NodeEndpoints[0].Host)
		require.Zero(t, time.Since(started))

		require.EqualValues(t, -1, a.fetch().Topics[0].Partitions[0].CurrentLeader.LeaderID, "the client has ignored the hint")
		require.Equal(t, shareErrorDelay, time.Since(started))
	})
}

func TestShareRedirectsAreNotCountedAsErrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newShareFixture(t, nil)
		f.store("a")
		a := f.client("a")
		require.Equal(t, "0-0#1", a.acquire())
		go func() { _ = f.broker.Run(t.Context()) }() // It creates the series of the queue, and always returns nil.
		errorsWithLeader := func(leader string) (count float64) {
			for _, s := range f.Shards {
				s.Set(func() { s.LeaderID = leader })
			}
			require.Equal(t, codeNotLeader, a.fetch().Topics[0].Partitions[0].ErrorCode)
			require.Equal(t, codeNotLeader, a.accept(0).Topics[0].Partitions[0].ErrorCode)
			advance(t, time.Minute)
			families, err := f.brokerMetrics.Gather()
			require.NoError(t, err)
			for _, family := range families {
				if family.GetName() == "streamhouse_consumer_errors_total" {
					for _, m := range family.GetMetric() {
						count += m.GetCounter().GetValue()
					}
				}
			}
			return count
		}
		require.Zero(t, errorsWithLeader("n2/r"))
		require.InDelta(t, 2, errorsWithLeader(""), 0)
	})
}

func TestShareFetchFollowsAMove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newShareFixture(t, nil)
		f.store("a")
		a := f.client("a")
		require.Equal(t, "0-0#1", a.acquire())
		finish := f.Fence(t, f.topic.PartitionIDs[0])
		require.Equal(t, codeNotLeader, a.accept(0).Topics[0].Partitions[0].ErrorCode)
		finish()
		require.Equal(t, "0-0#1", a.acquire(waitingMs(10_000)))
		require.Zero(t, a.accept(0).Topics[0].Partitions[0].ErrorCode)
	})
}

func TestShareFetchWithoutTheObjectStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newShareFixture(t, nil)
		f.store("a")
		a := f.client("a")
		require.Equal(t, "0-0#1", a.acquire())
		f.store("b")
		f.Upload(t, f.topic.PartitionIDs[0], 2)
		f.History.Set(func() { f.History.Errs["one"] = errors.New("connection refused") })
		p := a.fetch(acking(0, 0, share.Accept)).Topics[0].Partitions[0]
		require.Equal(t, codeStorageError, p.ErrorCode)
		require.Zero(t, p.AcknowledgeErrorCode)
		f.History.Set(func() { clear(f.History.Errs) })
		require.Equal(t, "1-1#1", a.acquire())
	})
}

// Any other code makes the Java client throw from poll, or franz-go return an error.
func TestShareFetchCodesAreRetriable(t *testing.T) {
	for r := range reason.LockLost + 1 {
		if r != reason.PermissionDenied {
			require.Contains(t, []int16{codeNotLeader, codeStorageError, codeUnknownTopicOrPartition, codeUnknownTopicID}, shareFetchCode(reason.New(r, "failed")), r)
		}
		require.NotZero(t, acknowledgeCode(reason.New(r, "failed")), r)
	}
}

func TestThrottledShareFetchLocksNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newShareFixture(t, nil)
		f.setQuota(t, access.ConsumeBytes, 10_000)
		f.store(strings.Repeat("a", 70_000))
		f.store("b")
		a, b := f.client("a"), f.client("b")
		require.Equal(t, "0-0#1", a.acquire())
		res := b.fetch()
		require.Empty(t, lockedRanges(t, res))
		require.Positive(t, res.ThrottleMillis)
		advance(t, 10*time.Second)
		require.Equal(t, "1-1#1", b.acquire())
	})
}

// A response of retried records skips batches, which must not appear when it is read again after an eviction.
func TestUnreadShareResponseIsEvicted(t *testing.T) {
	plainAndTLS(t, func(t *testing.T, encrypted bool) { //nolint:thelper // this is the test body
		f := newShareFixture(t, nil)
		for _, value := range []string{"a", "b", "c", "d", "e"} {
			f.store(strings.Repeat(value, 70_000))
		}
		a := &shareClient{Conn: f.connect(t, encrypted), f: f, member: "a"}
		require.Equal(t, "0-4#1", a.acquire())
		require.Empty(t, a.acquire(withoutRecords, acking(0, 0, share.Release), acking(2, 2, share.Release), acking(4, 4, share.Release)))
		a.send()
		advance(t, maxHoldTime/2)
		require.InDelta(t, 3*70_000, f.responses.Bytes(), 1000)
		advance(t, maxHoldTime)
		require.Zero(t, f.responses.Bytes())
		res := a.receive()
		require.Equal(t, "0-0#2 2-2#2 4-4#2", lockedRanges(t, res))
		all := f.storedBytes(t, f.topic.PartitionIDs[0])
		batches := slices.Collect(slices.Chunk(all, len(all)/5))
		require.True(t, bytes.Equal(slices.Concat(batches[0], batches[2], batches[4]), res.Topics[0].Partitions[0].Records))
		require.Positive(t, testutil.ToFloat64(f.fetchMetrics.rereadBytes))
	})
}

func TestTrimmedShareResponseSurvivesEviction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newShareFixture(t, nil)
		value := func(offset int64) string { return strings.Repeat(string(rune('a'+offset)), 30_000) }
		for i := int64(0); i < 12; i += 3 {
			f.store(value(i), value(i+1), value(i+2))
		}
		a := f.client("a")
		require.Equal(t, "0-11#1", a.acquire())
		require.Empty(t, a.acquire(withoutRecords, acking(0, 0, share.Release), acking(2, 3, share.Release), acking(10, 10, share.Release)))
		a.send()
		advance(t, 2*maxHoldTime)
		batches, err := record.SplitStored(a.receive().Topics[0].Partitions[0].Records)
		require.NoError(t, err)
		var offsets []int64
		for _, b := range batches {
			for r, err := range b.All() {
				require.NoError(t, err)
				require.Equal(t, value(r.Offset), string(r.Value))
				offsets = append(offsets, r.Offset)
			}
		}
		require.Equal(t, []int64{0, 2, 3, 10}, offsets)
		require.Positive(t, testutil.ToFloat64(f.fetchMetrics.rereadBytes))
	})
}

// The frame is identical to kmsg's encoding of the same response.
func FuzzShareFetchFrame(f *testing.F) {
	for seed := range uint64(50) {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, seed uint64) {
		random := rand.New(rand.NewPCG(seed, 3))
		text := func() *string { return stringOrNull(strings.Repeat("m", 100*random.IntN(3))) }
		res := &shareFetchResponse{records: make(map[sharePartitionKey]fetchedRecords), ShareFetchResponse: &kmsg.ShareFetchResponse{
			Version: 1 + int16(seed%2), ThrottleMillis: 1, ErrorCode: 2, ErrorMessage: text(), AcquisitionLockTimeoutMillis: 3,
		}}
		for i := range random.Int32N(4) {
			topic := kmsg.ShareFetchResponseTopic{TopicID: [16]byte{byte(i)}}
			for number := range random.Int32N(4) {
				p := kmsg.ShareFetchResponseTopicPartition{Partition: number, ErrorCode: 4, ErrorMessage: text(), AcknowledgeErrorCode: 5, AcknowledgeErrorMessage: text()}
				p.CurrentLeader.LeaderID, p.CurrentLeader.LeaderEpoch, p.Records = 6, 7, bytes.Repeat([]byte{8}, 90*random.IntN(4))
				p.AcquiredRecords = slices.Repeat([]kmsg.ShareFetchResponseTopicPartitionAcquiredRecord{{FirstOffset: 9, LastOffset: 10, DeliveryCount: 11}}, random.IntN(3))
				res.records[sharePartitionKey{topic.TopicID, number}] = fetchedRecords{parts: slices.Collect(slices.Chunk(p.Records, 50))}
				topic.Partitions = append(topic.Partitions, p)
			}
			res.Topics = append(res.Topics, topic)
			res.NodeEndpoints = append(res.NodeEndpoints, kmsg.ShareFetchResponseNodeEndpoint{NodeID: i, Host: "h", Port: 12, Rack: text()})
		}
		want, err := responseFrame(77, res.ShareFetchResponse)
		require.NoError(t, err)
		var parts [][]byte
		for _, s := range res.frame(77) {
			parts = append(parts, s.parts...)
		}
		require.Equal(t, want, slices.Concat(parts...))
	})
}
