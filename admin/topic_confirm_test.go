package admin

import (
	"testing"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// newLedgerFixture has the topic "ledger", which keeps its three records forever. They await their upload.
func newLedgerFixture(t *testing.T) (f *fixture, partitionID uint64) {
	t.Helper()
	f = newFixture(t)
	f.Meta.FinishUpgrade(t)
	partitionID = f.Meta.CreateTopic(t, "ledger", 2, map[string]string{fsm.ConfigRetentionMs: "-1"}).PartitionIDs[1]
	f.Store(t, partitionID, "a", "b", "c")
	return f, partitionID
}

func TestChangeThatCanDeleteRecordsNeedsAConfirmation(t *testing.T) {
	for effect, r := range map[string]*streamhousev1.AlterTopicRequest{
		"retention.ms from unlimited to 90ms":    {SetConfig: map[string]string{fsm.ConfigRetentionMs: "90"}, Partitions: 3},
		"retention.ms from unlimited to 7d":      {UnsetConfig: []string{fsm.ConfigRetentionMs}},
		"retention.bytes from unlimited to 1KiB": {SetConfig: map[string]string{fsm.ConfigRetentionBytes: "1024"}},
		"cleanup.policy from delete to compact":  {SetConfig: map[string]string{fsm.ConfigCleanupPolicy: "compact"}},
	} {
		t.Run(effect, func(t *testing.T) {
			f, _ := newLedgerFixture(t)
			before, _ := f.Meta.View().Topic("ledger")
			r.Name = "ledger"
			_, err := f.AlterTopic(t.Context(), r)
			brokertest.RequireReason(t, reason.ConfirmationRequired, err)
			require.ErrorContains(t, err, effect)
			require.ErrorContains(t, err, "3 in all")
			after, _ := f.Meta.View().Topic("ledger")
			require.Equal(t, before, after)

			r.Confirm = true
			res, err := f.AlterTopic(t.Context(), r)
			require.NoError(t, err)
			require.NotEqual(t, before.Config, res.GetTopic().GetConfig())
		})
	}
}

func TestNewPartitionsOfACompactedTopicNeedAConfirmation(t *testing.T) {
	f, _ := newLedgerFixture(t)
	prices := f.Meta.CreateTopic(t, "prices", 1, map[string]string{fsm.ConfigCleanupPolicy: "compact"})
	grow := func(c TopicChange, o TopicOptions) error {
		return f.AlterTopics(t.Context(), []TopicChange{c}, o)[0].Err
	}
	require.NoError(t, grow(TopicChange{Name: "ledger", Partitions: 3}, TopicOptions{}))
	require.NoError(t, grow(TopicChange{Name: "prices", Partitions: 2}, TopicOptions{}), "the topic is empty")
	f.Store(t, prices.PartitionIDs[0], "a")
	brokertest.RequireReason(t, reason.ConfirmationRequired, grow(TopicChange{Name: "prices", Partitions: 3}, TopicOptions{}))
	require.NoError(t, grow(TopicChange{Name: "prices", Partitions: 3, Confirm: true}, TopicOptions{}))
	require.NoError(t, grow(TopicChange{Name: "prices", Partitions: 4}, TopicOptions{KafkaRules: true}))
}

func TestOtherChangesNeedNoConfirmation(t *testing.T) {
	f, _ := newLedgerFixture(t)
	f.Meta.CreateTopic(t, "empty", 1, nil)
	retain := func(topic, ms string, o TopicOptions) error {
		return f.AlterTopics(t.Context(), []TopicChange{{Name: topic, Set: map[string]string{fsm.ConfigRetentionMs: ms}}}, o)[0].Err
	}
	require.NoError(t, retain("empty", "90", TopicOptions{}))
	require.NoError(t, retain("ledger", "90", TopicOptions{KafkaRules: true}), "this is how Kafka's users purge a topic")
	require.NoError(t, retain("ledger", "90d", TopicOptions{}))

	protect := map[string]string{fsm.ConfigDeletionProtection: "true"}
	f.Meta.MustApply(t, fsm.NewCommand(&metav1.AlterTopic{Name: "ledger", SetConfig: protect}))
	brokertest.RequireReason(t, reason.TopicProtected, retain("ledger", "90", TopicOptions{}))
}

func TestUnconfirmedChangeCountsTheExpiringRecords(t *testing.T) {
	f, id := newLedgerFixture(t)
	f.UploadAs(t, "00000000010000000000000000.seg", id, 3) // The name dates the upload to 1970.
	_, err := f.AlterTopic(t.Context(), &streamhousev1.AlterTopicRequest{
		Name: "ledger", SetConfig: map[string]string{fsm.ConfigRetentionMs: "1"},
	})
	require.ErrorContains(t, err, "about 3 would expire immediately")
}

func TestRestoreWithALowerRetentionNeedsAConfirmation(t *testing.T) {
	f, _ := newLedgerFixture(t)
	f.Meta.TrashTopic(t, "ledger")
	r := &streamhousev1.UndeleteTopicRequest{Name: "ledger", SetConfig: map[string]string{fsm.ConfigRetentionMs: "90"}}
	brokertest.RequireReason(t, reason.ConfirmationRequired, errorOf(f.UndeleteTopic(t.Context(), r)))
	r.Confirm = true
	require.NoError(t, errorOf(f.UndeleteTopic(t.Context(), r)))
}
