//go:build nightly && linux

package applications_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/integration/harness/kafka"
)

// smallJVMOptions make a JVM start quickly and use little memory and CPU.
var smallJVMOptions = []string{"-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx384m", "-XX:+UnlockDiagnosticVMOptions", "-XX:-BytecodeVerificationRemote"}

// run runs a program to completion.
func run(t *testing.T, program string, args ...string) {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), program, args...).CombinedOutput()
	require.NoError(t, err, "%s %s:\n%s", program, strings.Join(args, " "), out)
}

// compileRelay compiles an application's Relay.java, and returns the class path needed to run it.
func compileRelay(t *testing.T, app string) string {
	t.Helper()
	libs, classes := kafka.ApplicationClassPath(t, app), t.TempDir()
	run(t, "javac", "-J-XX:TieredStopAtLevel=1", "-proc:none", "-cp", libs, "-d", classes, filepath.Join("testdata", app, "Relay.java"))
	return classes + ":" + libs
}

// startJava starts a JVM, which is killed at the end of the test. JMX is not enabled, so the JVM opens no JMX port.
func startJava(t *testing.T, name, classPath string, args ...string) *harness.Process {
	t.Helper()
	dir := t.TempDir()
	return harness.Start(t, harness.Command{
		Name: name, Path: "java", Dir: dir, LogPath: filepath.Join(t.ArtifactDir(), name+".log"),
		Args: slices.Concat(smallJVMOptions, []string{"-Djava.net.preferIPv4Stack=true", "-Djava.io.tmpdir=" + dir, "-cp", classPath}, args),
	})
}

// propertiesFile writes a file of Java properties and returns its path.
func propertiesFile(t *testing.T, properties map[string]string) string {
	t.Helper()
	var text []byte
	for key, value := range properties {
		text = fmt.Appendf(text, "%s=%s\n", key, value)
	}
	path := filepath.Join(t.TempDir(), "application.properties")
	require.NoError(t, os.WriteFile(path, text, 0o600))
	return path
}

// requireLoopbackListeners fails the test if a process listens on any TCP address other than 127.0.0.1. Several of the
// tested applications listen on all interfaces by default, without authentication, and a new version may add a port.
func requireLoopbackListeners(t *testing.T, p *harness.Process) {
	t.Helper()
	descriptors, err := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", p.PID()))
	require.NoError(t, err)
	openFiles := make(map[string]bool)
	for _, path := range descriptors {
		if target, err := os.Readlink(path); err == nil {
			openFiles[target] = true
		}
	}
	// These are the column indexes and values in /proc/net/tcp. See proc_net(5).
	const address, state, inode, listening, loopback = 1, 3, 9, "0A", "0100007F:"
	tables, err := filepath.Glob(fmt.Sprintf("/proc/%d/net/tcp*", p.PID()))
	require.NoError(t, err)
	require.NotEmpty(t, tables)
	for _, path := range tables {
		table, err := os.ReadFile(path)
		require.NoError(t, err)
		for line := range strings.Lines(string(table)) {
			if f := strings.Fields(line); f[state] == listening && openFiles["socket:["+f[inode]+"]"] {
				require.True(t, strings.HasPrefix(f[address], loopback), "the process listens on %s in %s", f[address], path)
			}
		}
	}
}
