package observability

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestUntaggedBuildIsAPrereleaseOfTheNextRelease(t *testing.T) {
	const (
		commit = "0123abcdef0123456789"
		pseudo = "20270102193000-0123abcdef01"
		dated  = nextRelease + "-dev.20270102193000.g0123abc"
	)
	clean := []debug.BuildSetting{{Key: "vcs.revision", Value: commit}, {Key: "vcs.modified", Value: "false"}}
	dirty := []debug.BuildSetting{{Key: "vcs.revision", Value: commit}, {Key: "vcs.modified", Value: "true"}}
	for name, c := range map[string]struct {
		version, revision, module string
		settings                  []debug.BuildSetting
		want, wantRevision        string
	}{
		"no history":          {module: "(devel)", want: nextRelease + "-dev", wantRevision: "unknown"},
		"only a revision":     {revision: commit, module: "(devel)", want: nextRelease + "-dev.g0123abc", wantRevision: commit},
		"no tag":              {module: "v0.0.0-" + pseudo, settings: clean, want: dated, wantRevision: commit},
		"after a tag":         {module: "v0.5.1-0." + pseudo, settings: clean, want: dated, wantRevision: commit},
		"uncommitted changes": {module: "v0.0.0-" + pseudo + "+dirty", settings: dirty, want: dated + "-dirty", wantRevision: commit},
		"go install":          {module: "v0.0.0-" + pseudo, want: dated, wantRevision: "0123abcdef01"},
		"a tag":               {module: "v1.2.3-rc.1", settings: clean, want: "v1.2.3-rc.1", wantRevision: commit},
		"VERSION":             {version: "v4.5.6", module: "v1.2.3+dirty", settings: dirty, want: "v4.5.6", wantRevision: commit},
	} {
		t.Run(name, func(t *testing.T) {
			got := describeBuild(c.version, c.revision, &debug.BuildInfo{Main: debug.Module{Version: c.module}, Settings: c.settings})
			require.Equal(t, c.want, got.Version)
			require.Equal(t, c.wantRevision, got.Revision)
		})
	}
}

// The packages get their version from the script, so it must follow the same rules as a binary.
func TestVersionScriptAgreesWithTheBinary(t *testing.T) {
	dir := t.TempDir()
	for _, path := range []string{"tools/version.sh", "observability/build.go"} {
		content, err := os.ReadFile(filepath.Join("..", path))
		require.NoError(t, err)
		require.NoError(t, os.Mkdir(filepath.Join(dir, filepath.Dir(path)), 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(dir, path), content, 0o700))
	}
	run := func(script string) string {
		cmd := exec.CommandContext(t.Context(), "bash", "-ec", script)
		cmd.Dir, cmd.Stderr = dir, t.Output()
		cmd.Env = []string{
			"PATH=" + os.Getenv("PATH"), "TZ=EAST-9", "GIT_COMMITTER_DATE=2027-01-02T19:30:00Z", "GIT_CEILING_DIRECTORIES=" + filepath.Dir(dir),
		}
		out, err := cmd.Output()
		require.NoError(t, err, script)
		return strings.TrimSpace(string(out))
	}
	require.Equal(t, prerelease("", ""), run("tools/version.sh"))
	commit := run("git init -q; git add .; git -c user.name=a -c user.email=a@example.com commit -qm a; git rev-parse HEAD")
	require.Equal(t, prerelease("20270102193000", commit), run("tools/version.sh"))
	require.Equal(t, "v1.2.3", run("git tag v1.2.3; tools/version.sh"))
	require.Equal(t, "v1.2.3-dirty", run("touch new; tools/version.sh"))
	require.Equal(t, "v4.5.6", run("VERSION=v4.5.6 tools/version.sh"))
}
