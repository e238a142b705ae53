package archtest

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const (
	module = "github.com/streamhouse/streamhouse/"
	// root is the path from this package to the root of the repository.
	root = "../.."
)

// area is a subtree of the repository. A package may import packages of its own area and of areas with a lower rank.
// The first matching prefix applies.
type area struct {
	prefix string
	rank   int
}

var areas = []area{
	{"api/", 0},
	{"internal/archtest", 0},
	{"internal/reason", 0},
	{"internal/tracing", 0},
	{"internal/lru", 0},
	{"internal/pause", 0},
	{"internal/abandon", 1},
	{"internal/precondition", 1},
	{"internal/persistent", 0},
	{"internal/units", 0},
	{"internal/spelling", 0},
	{"internal/ranges", 0},
	{"internal/offsetset", 0},
	{"internal/duetime", 0},
	{"internal/timerange", 0},
	{"internal/pattern", 0},
	{"internal/clustertime", 0},
	{"internal/storedtime", 1},
	{"internal/deadletter", 1},
	{"internal/decodecost", 1},
	{"internal/sampling", 0},
	{"internal/histogram", 0},
	{"internal/topiclabel", 0},
	{"internal/buffers", 0},
	{"internal/cgroup", 0},
	{"internal/connlimit", 0},
	{"internal/crc32c", 0},
	{"internal/disk", 1},
	{"internal/doctest", 0},
	{"internal/events", 1},
	{"internal/fitness", 0},
	{"internal/protocodec", 1},
	{"internal/certs", 2},
	{"internal/clients", 2},
	{"internal/portmap", 2},
	{"internal/iomutex", 0},
	{"internal/pipenet", 0},
	{"console", 0},          // static files; the application uses only the HTTP API
	{"internal/cputime", 0}, // used by benchmarks
	{"schema", 5},           // the schema languages, shared by the registry and the command line
	{"storage/record", 5},   // the batch format, shared by the protocols and the log
	{"storage/aborts", 15},  // combines the manifest with the indexes of segments
	{"storage/page", 14},
	{"storage/inventory", 15}, // compares the manifest with the bucket
	{"storage/", 10},
	{"fsm", 10},
	{"client", 10},
	{"observability", 10},
	{"auth", 15},
	{"cluster/balancer", 21}, // nothing else in cluster/ may depend on it
	{"cluster/", 20},
	{"shard/slots", 21},
	{"shard/hosted", 22},
	{"shard/txn", 23},
	{"shard/share", 24},
	{"shard/group", 24}, // a pure state machine that shards apply
	{"shard/upload", 24},
	{"shard/merge", 25},
	{"shard/history", 26},
	{"shard", 25},
	{"broker/charts", 28},
	{"broker/inflight", 28},
	{"broker/prefetch", 28},
	{"broker/registry", 28},
	{"broker/lag", 29},
	{"broker/grpcserver", 30},
	{"broker/routing", 31},
	{"broker/host", 32},
	{"broker/scrub", 32},
	{"broker/brokertest", 32},
	{"broker/locate", 32},
	{"broker/fetch", 33},
	{"broker/queue", 35},
	{"broker", 34},
	{"admin/health", 25},      // uses only the client
	{"admin/offsetreset", 25}, // uses only the client
	{"mirror/source", 16},     // knows the source cluster, but nothing about shards
	{"mirror", 35},
	{"admin", 36},
	{"listener/grpc", 37},
	{"listener/kafka", 37},
	{"listener/httpapi", 37},
	{"listener", 38},
	{"node/config", 38},
	{"node", 40},
	{"streamhousetest", 45},
	{"cmd/", 50},
	{"tools/", 50},
}

// observabilityImporters lists the areas that may import observability. All others accept a prometheus.Registerer and a
// *slog.Logger.
var observabilityImporters = []string{"node", "cmd/"}

func areaOf(path string) (area, bool) {
	for _, a := range areas {
		if path == strings.TrimSuffix(a.prefix, "/") || strings.HasPrefix(path, strings.TrimSuffix(a.prefix, "/")+"/") {
			return a, true
		}
	}
	return area{}, false
}

type pkg struct {
	ImportPath string
	Imports    []string
}

func packages(t *testing.T) []pkg {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "go", "list", "-json=ImportPath,Imports", module+"...")
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	require.NoError(t, err, stderr.String())
	var pkgs []pkg
	for dec := json.NewDecoder(bytes.NewReader(out)); ; {
		var p pkg
		err := dec.Decode(&p)
		if errors.Is(err, io.EOF) {
			return pkgs
		}
		require.NoError(t, err)
		pkgs = append(pkgs, p)
	}
}

// A package imports only from its own area and from areas with a lower rank.
//
// Run this test with -count=1, because the test cache does not track the files that go list reads.
func TestImportsFlowDown(t *testing.T) {
	pkgs := packages(t)
	require.NotEmpty(t, pkgs)
	for _, p := range pkgs {
		from := strings.TrimPrefix(p.ImportPath, module)
		fromArea, ok := areaOf(from)
		if !ok {
			t.Errorf("%s has no rank; add it to areas", from)
			continue
		}
		for _, i := range p.Imports {
			to, inModule := strings.CutPrefix(i, module)
			if !inModule {
				continue
			}
			toArea, ok := areaOf(to)
			if !ok || toArea == fromArea {
				continue // a package without a rank is reported above
			}
			if toArea.rank >= fromArea.rank {
				t.Errorf("%s (rank %d) imports %s (rank %d)", from, fromArea.rank, to, toArea.rank)
			}
			if toArea.prefix == "observability" && !slices.Contains(observabilityImporters, fromArea.prefix) {
				t.Errorf("%s imports %s; accept a prometheus.Registerer and a *slog.Logger instead", from, to)
			}
		}
	}
}

// The broker's API uses plain Go types. Protocol translation belongs in the listeners.
func TestBrokerImportsNoProtocol(t *testing.T) {
	dataPath, checked := []string{module + "broker", module + "broker/fetch", module + "broker/locate"}, 0
	for _, p := range packages(t) {
		if !slices.Contains(dataPath, p.ImportPath) {
			continue
		}
		for _, i := range p.Imports {
			if strings.HasPrefix(i, module+"api/") || strings.HasPrefix(i, "google.golang.org/") {
				t.Errorf("%s imports %s; translate the protocol in a listener instead", p.ImportPath, i)
			}
		}
		checked++
	}
	require.Len(t, dataPath, checked, "a package was not found")
}

// The data path must not depend on administration. The ranks alone would allow the client and the packages in admin/
// that use only the client.
func TestBrokerImportsNeitherAdminNorClient(t *testing.T) {
	top := func(path string) string {
		dir, _, _ := strings.Cut(strings.TrimPrefix(path, module), "/")
		return dir
	}
	for _, p := range packages(t) {
		for _, i := range p.Imports {
			if top(p.ImportPath) == "broker" && (top(i) == "admin" || top(i) == "client") {
				t.Errorf("%s imports %s; move the operation to admin instead", p.ImportPath, i)
			}
		}
	}
}

// The packages in internal/ are low-level helpers. They may import each other and the generated protobufs in api/.
func TestInternalImportsNoProductPackage(t *testing.T) {
	for _, p := range packages(t) {
		if !strings.HasPrefix(p.ImportPath, module+"internal/") {
			continue
		}
		for _, i := range p.Imports {
			to, inModule := strings.CutPrefix(i, module)
			if inModule && !strings.HasPrefix(to, "internal/") && !strings.HasPrefix(to, "api/") {
				t.Errorf("%s imports %s; it may import only internal/ and api/", p.ImportPath, to)
			}
		}
	}
}
