package admin

import (
	"testing"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/internal/reason"
)

func TestDeleteTopicByUUIDSparesItsSuccessor(t *testing.T) {
	f, _ := newTrimFixture(t)
	old := f.Meta.RecreateTopic(t, "t", 1).UUID
	current := f.Meta.RecreateTopic(t, "t", 1).UUID
	remove := func(name string, id []byte) error {
		return errorOf(f.DeleteTopic(t.Context(), &streamhousev1.DeleteTopicRequest{Name: name, Uuid: id}))
	}
	brokertest.RequireReason(t, reason.PreconditionFailed, remove("t", old[:]))
	brokertest.RequireReason(t, reason.TopicNotFound, remove("", old[:]))
	brokertest.RequireReason(t, reason.InvalidField, remove("t", old[:4]))
	require.NoError(t, remove("", current[:]))
	brokertest.RequireReason(t, reason.TopicNotFound, remove("t", current[:]))
}
