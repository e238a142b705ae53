package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTLSSaysWhetherItRenewsAndLosesNoKey(t *testing.T) {
	dir := t.TempDir()
	tls := func(args ...string) result {
		return runWith(t.Context(), append([]string{"tls", "--dir", dir}, args...)...)
	}
	read := func(name string) string {
		b, err := os.ReadFile(filepath.Join(dir, name))
		require.NoError(t, err)
		return string(b)
	}
	require.Regexp(t, `^created a new CA .*\n.* names node.prod.streamhouse, localhost`, tls("init", "--cluster-name", "prod").stderr)
	require.Contains(t, tls("init").stderr, "used the CA and the gossip key in "+dir)

	first := read("ca.key")
	require.Contains(t, tls("add-ca").stderr, "ca.key.1")
	second := read("ca.key")
	require.Equal(t, exitOK, tls("add-ca").code)
	require.Equal(t, []string{first, second}, []string{read("ca.key.1"), read("ca.key.2")})

	require.NoError(t, os.Remove(filepath.Join(dir, "gossip.key")))
	require.Contains(t, tls("init").stderr, "created a new gossip key; do not give")
	require.NoError(t, os.Remove(filepath.Join(dir, "gossip.key")))
	require.NoError(t, os.Remove(filepath.Join(dir, "ca.key")))
	require.Equal(t, exitFailed, tls("init").code)
	require.NoFileExists(t, filepath.Join(dir, "gossip.key"), "a failed run changes nothing")
}
