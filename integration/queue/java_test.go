package queue_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/integration/harness/install"
	"github.com/streamhouse/streamhouse/integration/harness/kafka"
)

// kafkaScenarios are the classes that must pass on both servers. Those that wait longest come first.
var kafkaScenarios = []string{"Locks", "Tool", "Subscriptions", "Administration", "Fetches", "Acknowledgements", "DeadLetters"}

// compileJava compiles a directory of testdata, unless it is cached, and returns the arguments for a JVM.
func compileJava(t *testing.T, dir, libs string) []string {
	t.Helper()
	sources, err := filepath.Glob(filepath.Join("testdata", dir, "*.java"))
	require.NoError(t, err)
	inputs := []string{libs, kafka.Version()}
	for _, path := range sources {
		text, err := os.ReadFile(path)
		require.NoError(t, err)
		inputs = append(inputs, string(text))
	}
	classes := install.CachedDir(t, "queue-"+dir, inputs, func(out string) {
		install.Run(t, ".", nil, append([]string{"javac", "-J-XX:TieredStopAtLevel=1", "-proc:none", "-encoding", "UTF-8", "-cp", libs, "-d", out}, sources...)...)
	})
	return append(kafka.QuickJVM(), "-Dlog4j2.level=WARN", "-cp", classes+":"+libs)
}

// runScenarios runs classes of Java scenarios with additional options for the JVM, and reports each as a subtest.
func runScenarios(t *testing.T, addrs, classes []string, options ...string) {
	t.Helper()
	if selected := os.Getenv("STREAMHOUSE_SCENARIOS"); selected != "" {
		classes = strings.Split(selected, ",")
	}
	p := harness.Start(t, harness.Command{
		Name: "scenarios", Path: "java", LogPath: filepath.Join(t.ArtifactDir(), classes[0]+".log"),
		Args: slices.Concat(compileJava(t, "java", kafka.ClassPath(t)), options,
			[]string{fmt.Sprint("-Dtimeout.ms=", waitTimeout.Milliseconds()), "Runner", strings.Join(addrs, ",")}, classes),
	})
	err := p.Wait(3 * waitTimeout)
	counts := make(map[string]int)
	for _, line := range slices.Sorted(strings.Lines(p.Log())) {
		verdict, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
		if verdict != "PASS" && verdict != "FAIL" {
			continue
		}
		counts[verdict]++
		name, text, _ := strings.Cut(rest, " ")
		t.Run(name, func(t *testing.T) {
			if verdict == "FAIL" {
				t.Error(text)
			} else if text != "" {
				t.Log(text)
			}
		})
	}
	require.NoError(t, err)
	require.GreaterOrEqual(t, counts["PASS"]+counts["FAIL"], len(classes))
	t.Logf("Java client %s: %d scenarios passed and %d failed in %v", kafka.Version(), counts["PASS"], counts["FAIL"], classes)
}
