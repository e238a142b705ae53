package schemas_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/integration/harness"
)

// The addresses in the manual's examples. The tests replace them with those of the test cluster.
const (
	devRegistry     = "http://localhost:8081"
	devBrokers      = "127.0.0.1:9092"
	securedRegistry = "https://node1.example.com:8080"
)

var goRun = interpreter{path: "go"}

// manualBlocks returns the code blocks of one language in docs/clients/schemas.md, of which there must be two.
func manualBlocks(t *testing.T, language string) []string {
	t.Helper()
	page, err := os.ReadFile("../../docs/clients/schemas.md")
	require.NoError(t, err)
	var blocks []string
	for _, match := range regexp.MustCompile("(?s)```"+language+"\n(.*?)```").FindAllStringSubmatch(string(page), -1) {
		blocks = append(blocks, match[1])
	}
	require.Len(t, blocks, 2, "every %s block needs a test", language)
	return blocks
}

// runProgram saves source under a name, runs it, and returns its standard output.
func runProgram(t *testing.T, i interpreter, name, source string) string {
	t.Helper()
	args := []string{filepath.Join(t.TempDir(), name)}
	require.NoError(t, os.WriteFile(args[0], []byte(source), 0o600))
	if i.path == goRun.path {
		args = []string{"run", args[0]}
	}
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	cmd := i.command(ctx, args...)
	cmd.Stderr, cmd.WaitDelay = t.Output(), timeout
	out, err := cmd.Output()
	require.NoError(t, err, "%s", out)
	return string(out)
}

// The Python and Go examples in the manual print the documented output.
func TestManualExamples(t *testing.T) {
	t.Parallel()
	python := installPython(t)
	c := harness.NewCluster(t, harness.Options{Nodes: 1, Plaintext: true, Flags: map[string]string{"http-api": "true"}})
	addresses := strings.NewReplacer(devBrokers, c.ListenKafka()[0], devRegistry, c.Nodes[0].URL(""))
	c.Start()
	c.WaitInSync(timeout)
	outputs := manualBlocks(t, "text")
	for i, example := range []struct {
		language, file string
		interpreter    interpreter
	}{{"python", "example.py", python}, {"go", "main.go", goRun}} {
		t.Run(example.language, func(t *testing.T) {
			t.Parallel()
			source := manualBlocks(t, example.language)[0]
			require.Contains(t, source, devRegistry)
			require.Contains(t, source, devBrokers)
			require.Equal(t, outputs[i], runProgram(t, example.interpreter, example.file, addresses.Replace(source)))
		})
	}
}

// goLoginProgram completes the manual's Go settings to a program.
const goLoginProgram = `package main

import ("context"; "crypto/tls"; "crypto/x509"; "fmt"; "log"; "os"; "github.com/twmb/franz-go/pkg/sr")

func main() {
	%s
	version, err := registry.SchemaByVersion(context.Background(), %q, -1)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(version.Version)
}
`

// testManualLogins checks that each client can read a version with the login settings in the manual.
func testManualLogins(t *testing.T, l login, python, node interpreter) {
	t.Helper()
	subject := avroFormat.customerSubject()
	settings := strings.NewReplacer(securedRegistry, l.URL, "tls/ca.crt", l.CA, "billing", l.User, "PASSWORD", l.Secret)
	javascript := manualBlocks(t, "js")
	for _, program := range []struct {
		file        string
		interpreter interpreter
		source      string
	}{
		{"login.py", python, fmt.Sprintf("%sprint(registry.get_latest_version(%q).version)", manualBlocks(t, "python")[1], subject)},
		{"confluent.js", node, fmt.Sprintf("%sregistry.getLatestSchemaMetadata(%q).then((v) => console.log(v.version));", javascript[0], subject)},
		{"kafkajs.js", node, fmt.Sprintf("%sregistry.getLatestSchemaId(%q).then(console.log);", javascript[1], subject)},
		{"main.go", goRun, fmt.Sprintf(goLoginProgram, manualBlocks(t, "go")[1], subject)},
	} {
		require.Contains(t, program.source, securedRegistry)
		require.Regexp(t, `^[1-9]\d*\n$`, runProgram(t, program.interpreter, program.file, settings.Replace(program.source)), program.file)
	}
}
