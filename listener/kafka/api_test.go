package kafka

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestEveryRequestHasRules(t *testing.T) {
	for name, m := range Methods() {
		require.True(t, len(m.Permissions) > 0 || m.AnyUser || m.AllowAnonymous, "%s lacks needs, forAnyUser or beforeLogin", name)
	}
}
