package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/node/config"
)

func TestWordsInFlagsIgnoreCase(t *testing.T) {
	words := map[string]string{
		"output": "json", "acks": "durable", "compression": "zstd", "input": "whole", "state": "dead", "avro-bytes": "bare", "wait": "ok",
	}
	seen := make(map[string]string)
	for _, cmd := range everyCommand() {
		for name, word := range words {
			if f := cmd.Flags().Lookup(name); f != nil && f.Value.Type() != "bool" && f.Value.Type() != "duration" {
				require.NoError(t, f.Value.Set(strings.ToUpper(word)), cmd.CommandPath())
				require.Equal(t, word, f.Value.String(), cmd.CommandPath())
				seen[name] = word
			}
		}
	}
	require.Equal(t, words, seen)
	require.Equal(t, exitOK, runWith(t.Context(), "completion", "PowerShell").code)
}

func TestWordsInSettingsIgnoreCase(t *testing.T) {
	cfg, err := config.Load(config.Sources{
		Flags:   map[string]string{"data-dir": t.TempDir(), "node-id": "Node", "initial-security": "Observe", "admin-socket": "OFF", "http-api": "tRUE"},
		Environ: []string{"LOG_LEVEL=WARN", "LOG_FORMAT=Json"},
	})
	require.NoError(t, err)
	require.Equal(t, []any{"Node", "observe", "off", true, "warn", "json"},
		[]any{cfg.NodeID, cfg.InitialSecurity, cfg.AdminSocket, cfg.HTTPAPI, cfg.LogLevel, cfg.LogFormat})
	require.Contains(t, runWith(t.Context(), "server", "--log-format=JSON", "--shards=many").stderr, `"level":"ERROR"`)
}
