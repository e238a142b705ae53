package admin

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
)

func TestProtectionAppliesOnANodeWhoseMetadataLags(t *testing.T) {
	name := "t"
	protect := func(value string) *metav1.Command {
		return fsm.NewCommand(&metav1.AlterTopic{Name: name, SetConfig: map[string]string{fsm.ConfigDeletionProtection: value}})
	}
	change := []TopicChange{{Name: name, Set: map[string]string{fsm.ConfigRetentionMs: "1h"}, Confirm: true}}
	for operation, run := range map[string]func(*fixture) error{
		"alter": func(f *fixture) error { return f.AlterTopics(t.Context(), change, TopicOptions{})[0].Err },
		"validate": func(f *fixture) error {
			return f.AlterTopics(t.Context(), change, TopicOptions{ValidateOnly: true})[0].Err
		},
		"delete":         func(f *fixture) error { return f.DeleteTopics(t.Context(), []locate.TopicRef{{Name: &name}})[0].Err },
		"delete records": func(f *fixture) error { return errorOf(f.DeleteRecords(t.Context(), name, 0, -1, time.Minute)) },
		"trim": func(f *fixture) error {
			return errorOf(f.TrimTopic(t.Context(), &streamhousev1.TrimTopicRequest{Name: name, BeforeOffsets: map[int32]int64{0: 1}}))
		},
	} {
		t.Run(operation, func(t *testing.T) {
			f, _ := newTrimFixture(t)
			f.Meta.FinishUpgrade(t)
			f.Meta.Lag = operation != "validate" // Only a command meets a protection that this node has yet to learn of.
			f.Meta.MustApply(t, protect("true"))
			brokertest.RequireReason(t, reason.TopicProtected, run(f))
			require.NoError(t, f.Meta.Barrier(t.Context()))
			f.Meta.Lag = true
			f.Meta.MustApply(t, protect("false"))
			require.NoError(t, run(f))
		})
	}
}
