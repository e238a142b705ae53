package tools

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// The script is for Debian, and needs a newer bash than that of macOS.
func TestPackageThatLacksItsProgramFailsTheInstallation(t *testing.T) {
	const python = `test -e "$XDG_CACHE_HOME/venv"` // It runs, but cannot import ensurepip without this file.
	require.Error(t, newMachine(t, map[string]string{"python3": python, "apt-get": "true"}).run("./kafkaclients.sh python3"))
	m := newMachine(t, map[string]string{"python3": python, "apt-get": `touch "$XDG_CACHE_HOME/venv"`})
	require.NoError(t, m.run("./kafkaclients.sh python3; python3"))
}
