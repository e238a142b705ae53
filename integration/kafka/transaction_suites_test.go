//go:build nightly

package kafka_test

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// franz-go's own test of chained transactional consumers passes with both versions of the transaction protocol.
func TestFranzGoTransactions(t *testing.T) {
	// The suite has no setting for the protocol, so its common client options get one.
	binary := buildSuite(t, "github.com/twmb/franz-go", "pkg/kgo/helpers_test.go", "\t\tAlwaysRetryEOF(),\n",
		`AlwaysRetryEOF(), MaxVersions(map[string]*kversion.Versions{"v1": kversion.V3_9_0(), "v2": kversion.Stable()}[os.Getenv("PROTOCOL")]),`+"\n")
	for _, protocol := range []string{"v1", "v2"} {
		t.Run(protocol, func(t *testing.T) {
			c := startCluster(t)
			env := []string{"KGO_SEEDS=" + c.addrs[0], "KGO_TEST_RF=3", "KGO_TEST_RECORDS=25000", "PROTOCOL=" + protocol}
			// The subtests with "848" use the new group protocol, which the request versions of Kafka 3.9 lack.
			skip, want := "/.*/848", 3
			if protocol == "v2" {
				skip, want = "^$", 6
			}
			out := run(t, "", env, binary, "-test.run", "^TestTxnEtl$", "-test.skip", skip, "-test.v", "-test.timeout", "4m")
			require.Len(t, regexp.MustCompile(`--- PASS: TestTxnEtl/`).FindAllString(out, -1), want, out)
		})
	}
}

// sarama's own transaction tests pass, except the two that stop brokers with Docker.
func TestSaramaTransactions(t *testing.T) {
	binary := buildSuite(t, "github.com/IBM/sarama", "functional_test.go", `fmt.Sprintf("127.0.0.1:%d", 29090+i)`, `os.Getenv("BOOTSTRAP")`)
	// The suite looks up and resets the proxies of a Toxiproxy server, but the selected tests do not use them.
	toxiproxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			w.WriteHeader(http.StatusNoContent)
			return
		}
		_, _ = w.Write([]byte("{}"))
	}))
	defer toxiproxy.Close()
	env := []string{"BOOTSTRAP=" + startCluster(t).addrs[0], "TOXIPROXY_ADDR=" + toxiproxy.URL, "KAFKA_VERSION=4.0.0"}
	out := run(t, "", env, binary, "-test.run", "^TestFunc(Txn.*|(Describe|List)Transactions)$", "-test.skip", "WithBrokerFailure|EpochBump", "-test.v", "-test.timeout", "4m")
	require.Len(t, regexp.MustCompile(`(?m)^--- PASS: `).FindAllString(out, -1), 8, out)
	require.NotContains(t, out, "--- SKIP")
}

// buildSuite copies a module that go.mod requires, replaces text in one of its test files, and returns the test binary of
// that file's package.
func buildSuite(t *testing.T, module, file, text, replacement string) string {
	t.Helper()
	dir := t.TempDir()
	require.NoError(t, os.CopyFS(dir, os.DirFS(strings.TrimSpace(run(t, "", nil, "go", "list", "-m", "-f", "{{.Dir}}", module)))))
	path := filepath.Join(dir, file)
	source, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, 1, strings.Count(string(source), text), "occurrences of %q in %s", text, file)
	require.NoError(t, os.WriteFile(path, []byte(strings.Replace(string(source), text, replacement, 1)), 0o600))
	binary := filepath.Join(dir, "suite.test")
	run(t, filepath.Dir(path), []string{"GOWORK=off"}, "go", "test", "-vet=off", "-tags", "functional", "-c", "-o", binary, ".")
	return binary
}
