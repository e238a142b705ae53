package mirror

import (
	"fmt"
	"maps"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/mirror/source/sourcetest"
)

func TestCreateRejectsBadInput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		for want, edit := range map[string]func(*streamhousev1.MirrorSpec){
			"HOST:PORT":                    func(s *streamhousev1.MirrorSpec) { s.Source = []string{"user:hunter2@source.test:9092"} },
			"at least one address":         func(s *streamhousev1.MirrorSpec) { s.Source = []string{" , "} },
			"must not contain credentials": func(s *streamhousev1.MirrorSpec) { s.Registry = "https://user:hunter2@source.test" },
			"not a path":                   func(s *streamhousev1.MirrorSpec) { s.Secret = "../hunter2" },
			"n1 cannot use it":             func(s *streamhousev1.MirrorSpec) { s.Secret = "missing" },
			"between 100ms and 5m":         func(s *streamhousev1.MirrorSpec) { s.IntervalMs = math.MaxInt64 },
			"got 2ms":                      func(s *streamhousev1.MirrorSpec) { s.IntervalMs = 2 },
			"not a regular expression":     func(s *streamhousev1.MirrorSpec) { s.Topics = []string{"*"} },
			"must have a pattern":          func(s *streamhousev1.MirrorSpec) { s.Topics = nil },
			"requires acls":                func(s *streamhousev1.MirrorSpec) { s.ClusterAcls = true },
		} {
			r := createRequest()
			edit(r.GetSpec())
			_, err := f.Create(t.Context(), r)
			require.ErrorContains(t, err, want)
			require.NotContains(t, err.Error()+DescribeSpec(r.GetSpec()), "hunter2")
		}
		require.Zero(t, f.src.Requests(kmsg.ApiVersions))

		f.addTopic("pad")
		brokertest.RequireReason(t, reason.TopicExists, errorOf(f.Create(t.Context(), createRequest())))
		f.src.SetClusterID(f.group.View().ClusterID())
		require.ErrorContains(t, errorOf(f.Create(t.Context(), createRequest())), "cannot mirror itself")
		f.src.SetDown(true)
		start := time.Now()
		require.ErrorContains(t, errorOf(f.Create(t.Context(), createRequest())), sourcetest.Addr)
		require.Less(t, time.Since(start), 5*time.Second)
		require.Zero(t, f.group.proposals.Load())
	})
}

func TestDryRunListsWhatCannotBeCopied(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.addTopic("__consumer_offsets")
		f.addTopic("odd", "cleanup.policy=archive")
		f.addTopic("orders", "vendor.tier=cold", "segment.bytes=2000000", "leader.replication.throttled.replicas=0:1")
		f.editTopic("orders", func(topic *sourcetest.Topic) {
			topic.Partitions[0] = sourcetest.Partition{LogStart: 30, HighWatermark: 100}
			maps.Copy(topic.Defaults, map[string]string{"vendor.default": "1", "flush.ms": "5", "message.timestamp.difference.max.ms": "9223372036854775807"})
		})
		r := createRequest()
		r.DryRun, r.Spec.Source, r.Spec.Topics = true, []string{sourcetest.Addr + ", " + sourcetest.Addr + ","}, []string{".*", "ord*"}
		res, err := f.Create(t.Context(), r)
		require.NoError(t, err)
		require.Regexp(t, `^config orders: .*vendor.tier.*\ntopic : .*"ord\*".*\ntopic odd: .*cleanup.policy.*\n$`, noticeText(res.GetNotices()))
		require.Len(t, res.GetTopics(), 1)
		require.EqualValues(t, 70, res.GetMirror().GetProgress().GetLagRecords())
		require.Zero(t, f.group.proposals.Load())

		r.DryRun = false
		require.NoError(t, errorOf(f.Create(t.Context(), r)))
		require.Equal(t, map[string]string{"retention.ms": "-1", "segment.bytes": "2000000"}, f.stored("orders").Config)
		require.Equal(t, []string{sourcetest.Addr}, f.mirror().Spec.GetSource())
		brokertest.RequireReason(t, reason.MirrorExists, errorOf(f.Create(t.Context(), r)))
	})
}

func TestNewPatternsAreCheckedForTypos(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.addTopic("orders")
		f.addTopic("secrets")
		r := createRequest()
		r.Spec.Topics, r.Spec.ExcludeTopics = []string{"ordres", "invoices", "secre.*"}, []string{"secrts"}
		res, err := f.Create(t.Context(), r)
		require.NoError(t, err)
		require.Regexp(t, `^(topic .*\n)+typo ordres: .*did you mean orders.*\ntypo secrts: .*did you mean secrets.*\n$`,
			noticeText(res.GetNotices()))

		spec := &streamhousev1.MirrorSpec{Topics: append(r.Spec.Topics, "order")}
		altered, err := f.Alter(t.Context(), &streamhousev1.AlterMirrorRequest{Name: "old", Spec: spec, Fields: []string{"topics"}})
		require.NoError(t, err)
		require.Regexp(t, `^(topic .*\n)+typo order: .*\n$`, noticeText(altered.GetNotices()), "only the new pattern counts")
	})
}

func TestThousandsOfTopicsNeedFewCommands(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		for i := range 3000 {
			f.addTopic(fmt.Sprint("t", i), "vendor.tier=cold")
		}
		f.start()
		require.Len(t, f.get().GetTopics(), 3000)
		require.Len(t, f.get().GetNotices(), maxNoticesPerKind+1)
		require.Less(t, f.group.proposals.Load(), int64(30))
	})
}
