package replica

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

func TestLibraryLogFieldsKeepTheirType(t *testing.T) {
	var b strings.Builder
	newHCLog(slog.New(slog.NewJSONHandler(&b, nil))).Error("text", "peer", raft.Server{ID: "n2/a"}, "from", 7, "term", 3, "received", hclog.Fmt("%d / %d", 1, 2))
	require.Contains(t, b.String(), `"peer":"n2/a","from":"7","term":3,"received":"1 / 2"}`)
}
