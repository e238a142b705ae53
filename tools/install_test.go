package tools

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// machine runs scripts with stand-ins for some programs, and with a cache of its own.
type machine struct {
	t   *testing.T
	dir string
}

// newMachine takes the shell code of each stand-in, by its name.
func newMachine(t *testing.T, programs map[string]string) machine {
	t.Helper()
	m := machine{t: t, dir: t.TempDir()}
	for name, code := range programs {
		require.NoError(t, os.WriteFile(filepath.Join(m.dir, name), []byte("#!/bin/sh\n"+code+"\n"), 0o700))
	}
	return m
}

// run runs shell code, in which $BIN is the path of an empty directory at first.
func (m machine) run(code string) error {
	// Go's test cache notices a changed script only if the test itself has looked at it.
	scripts, _ := filepath.Glob("*.sh")
	for _, script := range scripts {
		_, _ = os.Stat(script)
	}
	cmd := exec.CommandContext(m.t.Context(), "bash", "-ec", code)
	cmd.Env = []string{"PATH=" + m.dir + ":" + os.Getenv("PATH"), "XDG_CACHE_HOME=" + m.dir, "BIN=" + filepath.Join(m.dir, "bin")}
	cmd.Stdout, cmd.Stderr = m.t.Output(), m.t.Output()
	return cmd.Run()
}

func TestPrometheusIsInstalledWithPromtoolOrNotAtAll(t *testing.T) {
	for name, c := range map[string]struct {
		// packages is the body of a case statement that prints the programs of a package.
		packages string
		ok       bool
	}{
		"Debian 12":   {"prometheus) echo prometheus promtool ;;", true},
		"Debian 13":   {"prometheus | promtool) echo $2 ;;", true},
		"no promtool": {"prometheus) echo prometheus ;;", false},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMachine(t, map[string]string{
				"apt-get":  `[ $1 = download ] || exit 0; case $2 in ` + c.packages + ` *) exit 1 ;; esac >$2_1.deb`,
				"dpkg-deb": `mkdir -p $3/usr/bin; for p in $(cat $2); do echo '#!/bin/sh' >$3/usr/bin/$p; chmod +x $3/usr/bin/$p; done`,
				"go":       "exit 1",
			})
			require.Equal(t, c.ok, m.run(`./prometheus.sh "$BIN"`) == nil)
			require.Equal(t, c.ok, m.run(`test -x "$BIN/prometheus"; test -x "$BIN/promtool"`) == nil)
		})
	}
}

func TestIncompleteInstallationIsNotCached(t *testing.T) {
	m := newMachine(t, map[string]string{"provide": `for p; do echo '#!/bin/sh' >"$DIR/$p"; chmod +x "$DIR/$p"; done`})
	require.Error(t, m.run(`PROGRAMS='a b' ./cached.sh "$BIN" key provide a`))
	require.Error(t, m.run(`PROGRAMS=a ./cached.sh "$BIN" key sh -c 'ln -s missing "$DIR/a"'`))

	require.NoError(t, m.run(`PROGRAMS=a ./cached.sh "$BIN" key provide a`))
	require.NoError(t, m.run(`PROGRAMS='a b' ./cached.sh "$BIN" key provide a b; "$BIN/b"`), "the cached installation is repaired")
	require.NoError(t, m.run(`PROGRAMS='a b' ./cached.sh "$BIN" key false`), "a complete installation is not repeated")
}

func TestWorkflowFailsIfTheTestsThatNeedRootCannotRun(t *testing.T) {
	m := newMachine(t, map[string]string{"id": "echo 1000"})
	require.NoError(t, m.run(`tag=$(./faults.sh); test -z "$tag"`))
	require.Error(t, m.run("GITHUB_ACTIONS=true ./faults.sh"))
}
