package registry_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker/registry"
	"github.com/streamhouse/streamhouse/internal/events"
)

func TestDeletionsHaveEventsWithoutSecurity(t *testing.T) {
	m, log := newUpgradedMetadata(t), new(events.Log)
	r := registry.New(registry.Config{Metadata: m, Auth: auth.New(auth.Config{Metadata: m, Events: log})})
	for _, in := range []registry.Input{orderWith("a"), orderWith("a", "b?"), orderWith("a", "b?", "c?")} {
		mustRegister(t, r, ordersValue, in)
	}
	_, err := r.DeleteSubject(t.Context(), ordersValue, true)
	requireErrorCode(t, registry.CodeSubjectNotSoftDeleted, err)
	_, err = r.DeleteVersion(t.Context(), ordersValue, registry.Latest, false)
	require.NoError(t, err)
	_, err = r.DeleteSubject(t.Context(), ordersValue, false)
	require.NoError(t, err)

	all := log.Events()
	require.Len(t, all, 2)
	require.Contains(t, all[0].Message, `delete version 3 of subject "orders-value". Previously: version 3 with ID 3.`)
	require.Contains(t, all[1].Message, "Previously: version 1 with ID 1, version 2 with ID 2.")
	require.Equal(t, []events.Resource{{Type: "subject", Name: "orders-value"}}, all[1].Resources)
}
