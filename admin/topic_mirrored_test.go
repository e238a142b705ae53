package admin

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/fsm/mirrortest"
	"github.com/streamhouse/streamhouse/internal/reason"
)

func TestTopicIsReadOnlyUntilItIsPromoted(t *testing.T) {
	change := []TopicChange{{Name: "t", Partitions: 2}}
	for name, operation := range map[string]func(*fixture) error{
		"alter": func(f *fixture) error { return f.AlterTopics(t.Context(), change, TopicOptions{})[0].Err },
		"validate": func(f *fixture) error {
			return f.AlterTopics(t.Context(), change, TopicOptions{ValidateOnly: true})[0].Err
		},
		"delete records": func(f *fixture) error { return errorOf(f.DeleteRecords(t.Context(), "t", 0, -1, time.Minute)) },
	} {
		f := newFixture(t)
		f.CreateMirroredTopic(t, "t")
		brokertest.RequireReason(t, reason.TopicMirrored, operation(f))
		f.Meta.Lag = true
		f.Meta.MustApply(t, mirrortest.Promote("t"))
		require.NoError(t, operation(f), name)
	}
}

func TestTopicNamesItsMirrorUntilItIsPromoted(t *testing.T) {
	f := newFixture(t)
	f.CreateMirroredTopic(t, "copy")
	for _, want := range []string{mirrortest.Name, ""} {
		got, err := f.GetTopic(t.Context(), &streamhousev1.GetTopicRequest{Name: "copy"})
		require.NoError(t, err)
		require.Equal(t, want, got.GetTopic().GetMirror())
		list, err := f.ListTopics(t.Context(), &streamhousev1.ListTopicsRequest{})
		require.NoError(t, err)
		require.Equal(t, want, list.GetTopics()[0].GetMirror())
		f.Meta.MustApply(t, mirrortest.Promote("copy"))
	}
}
