package config

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPathPrefix(t *testing.T) {
	load := func(text string) (Config, error) {
		return Load(Sources{Environ: []string{"STREAMHOUSE_NODE_ID=n1", "STREAMHOUSE_HTTP_PATH_PREFIX=" + text}})
	}
	for text, want := range map[string]string{"/": "", "/logs/": "/logs", "/apis/ui/v1.2": "/apis/ui/v1.2"} {
		cfg, err := load(text)
		require.NoError(t, err)
		require.Equal(t, want, cfg.HTTPPathPrefix)
	}
	for _, text := range []string{"logs", "//logs", "/a/../b", `/a"b`, "/a%2Fb", "https://example.com/logs", "/api/logs", "/subjects"} {
		_, err := load(text)
		require.ErrorContains(t, err, "must", text)
	}
}
