package httpapi

import (
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestInvalidInputIsDescribedInWords(t *testing.T) {
	const symbols = " ASCII letters, digits, periods, underscores"
	f := newFixture(t)
	f.enforce("root")
	for _, c := range []struct{ path, body, want string }{
		{"/queues", `{"name":"","topics":["t"]}`, "name: must not be empty"},
		{"/queues", `{"name":"q","topics":[]}`, "topics: must not be empty"},
		{"/queues", `{"name":"q"}`, "body: must have the field topics"},
		{"/queues/q/receive", `{"max_records":1001}`, "max_records: must be at most 1000"},
		{"/users", `{"name":"a b"}`, "name: must have 1 to 128" + symbols + ", hyphens or at signs"},
		{"/users/root/tokens", `{"valid_for_ms":-1}`, "valid_for_ms: must be at least 0"},
		{"/users/root/tokens", `{"label":"` + strings.Repeat("x", 129) + `"}`, "label: must have at most 128 characters"},
		{"/topics", `{"name":"a b"}`, `name: "a b" must have 1 to 249` + symbols + " or hyphens"},
	} {
		require.Equal(t, c.want, f.do(http.MethodPost, c.path, c.body).requireError(http.StatusBadRequest, "INVALID_FIELD").Message)
	}
}
