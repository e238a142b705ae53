package node

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/node/config"
)

func TestWarningIfSettingsExceedTheContainer(t *testing.T) {
	cfg, err := config.Load(config.Sources{Flags: map[string]string{
		"node-id": "n1", "data-dir": t.TempDir(), "object-store": "file://" + t.TempDir(), "bootstrap-expect": "1", "kafka-addr": "127.0.0.1:9092",
	}})
	require.NoError(t, err)
	require.Equal(t, int64(2388<<20), cfg.MaxHeapBytes(), "the total of the table in docs/operating/sizing.md")
	for limit, warns := range map[int64]bool{0: false, 3 << 30: false, 2500 << 20: true, 256 << 20: true} {
		var log strings.Builder
		warnIfMemoryIsShort(&cfg, limit, slog.New(slog.NewTextHandler(&log, nil)))
		require.Equal(t, warns, strings.Contains(log.String(), "more memory than the container's limit"), "a limit of %d bytes", limit)
	}
}
