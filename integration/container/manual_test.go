//go:build linux && root && nightly

package container

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"

	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/integration/harness/install"
)

// example returns the first code block of a language below a heading of the manual's page on testing.
func example(t *testing.T, heading, language string) string {
	t.Helper()
	page := readFile(t, repositoryPath(t, "docs/clients/testing.md"))
	match := regexp.MustCompile("(?s)# " + heading + "\n.*?```" + language + "\n(.*?)```").FindStringSubmatch(page)
	require.NotNil(t, match, "the page has no %s block below %q", language, heading)
	return match[1]
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	return string(text)
}

// build writes files into a cached directory, runs commands there, and returns the directory.
func build(t *testing.T, name string, files map[string]string, commands ...string) string {
	t.Helper()
	return install.CachedDir(t, name, []string{fmt.Sprint(files, commands)}, func(dir string) {
		for file, content := range files {
			require.NoError(t, os.WriteFile(filepath.Join(dir, file), []byte(content), 0o600))
		}
		for _, command := range commands {
			install.Run(t, dir, []string{"GOWORK=off"}, strings.Fields(command)...)
		}
	})
}

// runTestcontainers runs a test that uses Testcontainers, and returns its stdout. The test must remove its container.
func (e *engine) runTestcontainers(command ...string) string {
	e.t.Helper()
	e.serveAPI()
	e.t.Setenv("TESTCONTAINERS_RYUK_DISABLED", "true") // Its image cannot be pulled.
	e.t.Setenv("HOME", e.t.TempDir())                  // The user's .testcontainers.properties could select another engine.
	// If this machine is itself a container, Testcontainers would assume that the engine runs outside of it.
	e.t.Setenv("TESTCONTAINERS_HOST_OVERRIDE", "localhost")
	e.t.Setenv("TESTCONTAINERS_CONNECTION_MODE", "docker_host")
	stdout := run(e.t, command...)
	require.Empty(e.t, e.podman("ps", "--all", "--quiet"))
	return stdout
}

// The example has a module of its own in testdata, which keeps the dependencies of Testcontainers out of the other
// modules.
func TestManualTestcontainersForGo(t *testing.T) {
	dir := build(t, "testcontainers-go", map[string]string{
		"go.mod": readFile(t, "testdata/go/go.mod"), "go.sum": readFile(t, "testdata/go/go.sum"), "orders_test.go": example(t, "Go", "go"),
	}, "go test -vet=off -c -o example")
	withEngine(t, func(e *engine) {
		require.Contains(t, e.runTestcontainers(filepath.Join(dir, "example"), "-test.v"), "--- PASS: TestOrderIsDelivered")
	})
}

func TestManualTestcontainersForJava(t *testing.T) {
	dir := build(t, "testcontainers-java",
		map[string]string{"pom.xml": readFile(t, "testdata/pom.xml"), "OrdersTest.java": example(t, "Java", "java")},
		"mvn -q -B dependency:copy-dependencies -DoutputDirectory=lib", "javac --release 25 -cp lib/* -d . OrdersTest.java")
	withEngine(t, func(e *engine) {
		stdout := e.runTestcontainers("java", "-XX:TieredStopAtLevel=1", "-Duser.home="+t.TempDir(), "-cp", dir+"/lib/*:"+dir,
			"org.junit.platform.console.ConsoleLauncher", "execute", "--disable-ansi-colors", "--select-class", "OrdersTest")
		require.Contains(t, stdout, " 1 tests successful")
	})
}

func TestManualTestcontainersForPython(t *testing.T) {
	python, packages := install.Pip(t, "testcontainers-python", "testcontainers==4.16.0", "confluent-kafka==2.16.2", "pytest==9.2.0")
	withEngine(t, func(e *engine) {
		t.Setenv("PYTHONPATH", packages)
		file := writeFile(t, "test_orders.py", example(t, "Python", "python"))
		require.Contains(t, e.runTestcontainers(python, "-m", "pytest", "-W", "error::DeprecationWarning", file), "1 passed")
	})
}

// The workflow is valid, and its service is usable after the step that waits for it.
func TestManualServiceInGitHubActions(t *testing.T) {
	withEngine(t, func(e *engine) {
		text := example(t, "As a service in GitHub Actions", "yaml")
		// GitHub added the key after this release of actionlint.
		run(t, harness.ToolPath(t, "actionlint"), "-ignore", `unexpected key "command"`, writeFile(t, "test.yml", text))
		var workflow struct {
			Jobs map[string]struct {
				Services map[string]struct {
					Command string
					Ports   []string
				}
				Steps []struct{ Run string }
			}
		}
		require.NoError(t, yaml.Unmarshal([]byte(text), &workflow))
		job := workflow.Jobs["test"]
		service := job.Services["streamhouse"]

		// As on a runner, the service's name is only an alias on the job's network.
		e.podman("network", "create", "job")
		args := []string{"run", "--detach", "--network", "job", "--network-alias", "streamhouse"}
		for _, port := range service.Ports {
			args = append(args, "--publish", port)
		}
		e.podman(slices.Concat(args, []string{image}, strings.Fields(service.Command))...)
		run(t, "bash", "-e", "-c", job.Steps[1].Run)
		values := requireUsable(t, fixedAddresses[0], nil)
		e.requireUsableOnNetwork("job", "streamhouse", values)
	})
}
