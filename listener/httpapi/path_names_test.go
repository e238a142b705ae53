package httpapi

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestEveryNameHasAPath(t *testing.T) {
	f := newFixture(t)
	f.enforce("root")
	call[noContent](f, http.MethodPost, "/users", `{"name":".."}`)
	call[noContent](f, http.MethodDelete, "/users/=..", "")
	require.Len(t, call[UserList](f, http.MethodGet, "/users", "").Users, 1)

	for segment, name := range map[string]string{"=.": ".", "=..": "..", "=%2F": "/", "%3D..": "=..", "=a": "=a"} {
		require.Contains(t, f.do(http.MethodGet, "/queues/"+segment, "").body, `queue \"`+name+`\"`, segment)
	}
}
