package schemas_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/integration/harness"
)

// The Python example of docs/clients/grpc.md prints the documented output. The test is in this package because it needs
// the same Python packages as the schema clients.
func TestGRPCManualExample(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../docs/clients/grpc.md")
	require.NoError(t, err)
	block := func(language string) string {
		match := regexp.MustCompile("(?s)```" + language + "\n(.*?)```").FindSubmatch(page)
		require.NotNil(t, match, "the page has no %s block", language)
		return string(match[1])
	}
	python, gen := installPython(t), t.TempDir()
	protos, err := filepath.Glob("../../api/streamhouse/v1/*.proto")
	require.NoError(t, err)
	args := append([]string{"-m", "grpc_tools.protoc", "-I", "../../api", "--python_out=" + gen, "--grpc_python_out=" + gen}, protos...)
	out, err := python.command(t.Context(), args...).CombinedOutput()
	require.NoError(t, err, "%s", out)
	python.env[0] += string(filepath.ListSeparator) + gen

	c := harness.StartCluster(t, harness.Options{Nodes: 1, Plaintext: true})
	source := strings.ReplaceAll(block("python"), "127.0.0.1:50051", c.Nodes[0].GRPCAddr)
	require.Equal(t, block("text"), runProgram(t, python, "example.py", source))
}
