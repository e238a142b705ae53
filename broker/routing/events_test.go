package routing

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/internal/events"
)

func TestOlderNodesReceiveNoEventsWhosePermissionsTheyCannotCheck(t *testing.T) {
	s := new(service)
	s.cfg.Events = new(events.Log)
	resources := []events.Resource{{Type: "group", Name: "\xff"}, {Type: "topic"}}
	s.cfg.Events.Record(events.Event{Kind: events.KindChange, Resources: resources})

	res, err := s.GetEvents(t.Context(), &nodev1.GetEventsRequest{})
	require.NoError(t, err)
	require.Empty(t, res.GetEvents())

	res, err = s.GetEvents(t.Context(), &nodev1.GetEventsRequest{ChecksResources: true})
	require.NoError(t, err)
	_, err = proto.Marshal(res)
	require.NoError(t, err)
	require.Equal(t, resources, eventFromProto(res.GetEvents()[0]).Resources)
}
