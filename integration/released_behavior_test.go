package integration_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streamhouse/streamhouse/integration/harness"
)

// behavior maps each input that a version accepted to its meaning, which is a JSON value. An input that is missing was
// rejected, and a later version may accept it.
type behavior map[string]any

// comparison holds the behavior of the latest release and of this version.
type comparison struct{ before, now behavior }

// deliberateChange is a set of inputs whose result differs from the release's, because that result lost or leaked data.
type deliberateChange struct {
	// changelog is a part of the line in CHANGELOG.md that gives the upgrade step.
	changelog string
	// subject is the subtest, and inputs is a regular expression for whole inputs.
	subject, inputs string
}

const (
	unusableConfigsRow   = "A config value that cannot take effect is rejected"
	unusableTopicConfigs = `min\.cleanable\.dirty\.ratio=.*|(min\.compaction\.lag|delete\.retention)\.ms="-\d+"|` +
		`(max\.compaction\.lag|segment)\.ms="(-\d+|0)"`
	unusableGroupConfigs = `(errors\.deadletterqueue\.topic\.name|share\.(auto\.offset\.reset|delivery\.count\.limit|` +
		`partition\.max\.record\.locks|(record\.lock\.duration|session\.timeout|heartbeat\.interval)\.ms))=.*`
)

var deliberateChanges = []deliberateChange{
	{"A lower retention, or the start of compaction, needs a confirmation", "commands", `\d+ topic alter events --config retention\.ms=.*`},
	{"Top-level Avro bytes and decimals are read as", "records", `bytes "\\u000(0|2a)", copy \d, encoding ""`},
	{"New native queues have delays", "commands", `\d+ queue (create|alter|describe) work.*`},
	{unusableConfigsRow, "topic configs", unusableTopicConfigs},
	{unusableConfigsRow, "topic configs over gRPC", unusableTopicConfigs},
	{unusableConfigsRow, "group configs", unusableGroupConfigs},
}

// Whatever the latest release accepts, this version accepts too, and it has the same meaning. One node of each version
// gets the same inputs. Most of them are generated, so the test also finds the changes that nobody has thought of.
func TestReleasedBehaviorRemains(t *testing.T) {
	t.Parallel()
	released, current := startVersions(t)
	topicConfigs, groupConfigs := findTopicConfigs(t, released), findGroupConfigs(t, released)
	for _, subject := range []struct {
		name    string
		observe func(*testing.T, *version) behavior
	}{
		{"registry routes", observeRegistryRoutes}, // It needs an empty registry.
		{"commands", observeCommands},
		{"topic configs over gRPC", topicConfigs.observeGRPC},
		{"topic configs", topicConfigs.observeKafka},
		{"group configs", groupConfigs.observeKafka},
		{"broker configs", observeBrokerConfigs},
		{"request versions", observeRequestVersions},
		{"producers", observeProducers},
		{"registry", observeRegistry},
	} {
		t.Run(subject.name, func(t *testing.T) {
			var (
				c  comparison
				wg sync.WaitGroup
			)
			wg.Go(func() { t.Run(released.name, func(t *testing.T) { c.before = subject.observe(t, released) }) })
			wg.Go(func() { t.Run(current.name, func(t *testing.T) { c.now = subject.observe(t, current) }) })
			wg.Wait()
			requireSameBehavior(t, c)
		})
	}
	t.Run("settings", func(t *testing.T) { requireSameBehavior(t, observeSettings(t, released)) })
	// This subtest is the last one, because it upgrades the node.
	t.Run("records", func(t *testing.T) { requireSameBehavior(t, observeRecords(t, released)) })
}

// requireSameBehavior fails for each input that the release accepts, and that this version rejects or gives another
// meaning. A deliberate change excuses that if the changelog has it, and must excuse at least one input.
func requireSameBehavior(t *testing.T, c comparison) {
	t.Helper()
	require.NotEmpty(t, c.before)
	require.NotEmpty(t, c.now)
	own := slices.DeleteFunc(slices.Clone(deliberateChanges), func(d deliberateChange) bool {
		return strings.ReplaceAll(d.subject, " ", "_") != path.Base(t.Name())
	})
	excused := make([]int, len(own))
	for _, input := range slices.Sorted(maps.Keys(c.before)) {
		change := c.before.changeIn(c.now, input)
		if change == "" {
			continue
		}
		i := slices.IndexFunc(own, func(d deliberateChange) bool { return regexp.MustCompile("^(" + d.inputs + ")$").MatchString(input) })
		if i < 0 {
			t.Errorf("the release accepts %s\n\t%s", input, change)
			continue
		}
		excused[i]++
	}
	changelog, err := os.ReadFile("../CHANGELOG.md")
	require.NoError(t, err)
	unreleased, _, _ := strings.Cut(string(changelog), "\n## "+latestRelease.number+"\n")
	for i, d := range own {
		assert.Contains(t, unreleased, d.changelog)
		assert.Positive(t, excused[i], "this version follows the release in %q, so remove the exception", d.inputs)
	}
	t.Logf("compared %d inputs; excused: %v", len(c.before), excused)
}

// unstableFields differ between two runs of one version, or are meant for people.
var unstableFields = []string{
	"time", "timestamp_ms", "ts", "created", "updated", "uuid", "registered", "message", "messages", "error", "lag_seconds", "oldest_due_age_seconds",
	"uploaded_end_offset", "segments", "segment_bytes", "compaction", "seconds", "receipt",
	"expires", "clients",
}

// changeIn describes how another version treats an input differently, or returns "". It may add fields to the meaning.
func (b behavior) changeIn(other behavior, input string) string {
	meaning, accepted := other[input]
	if !accepted {
		return "it is rejected now"
	}
	changes := changedFields("meaning", b[input], meaning, unstableFields)
	slices.Sort(changes)
	return strings.Join(changes, "\n\t")
}

// currentVersion is the name of this version.
const currentVersion = "current"

// version is a running node of the latest release or of this version.
type version struct {
	name, program string
	cluster       *harness.Cluster
	node          *harness.Node
	kafkaAddrs    []string
	// root is the directory of the source.
	root string
}

// untouched is the name of a topic and of a group whose configs are the defaults.
const untouched = "untouched"

func startVersions(t *testing.T) (released, current *version) {
	t.Helper()
	start := func(name, program, root string) *version {
		c := harness.NewCluster(t, harness.Options{Plaintext: true, Nodes: 1, Flags: fastUploadFlags(map[string]string{
			"shards": "1", "upload-interval": "1h", "raft-heartbeat-timeout": "500ms", "raft-election-timeout": "500ms", "raft-lease-timeout": "500ms",
		})})
		v := &version{name: name, program: program, cluster: c, node: c.Nodes[0], kafkaAddrs: c.ListenKafka(), root: root}
		v.node.Binary = program
		v.node.SetFlag("http-api", "true")
		c.Start()
		c.WaitInSync(syncTimeout)
		c.CreateTopic(untouched, 1, nil)
		return v
	}
	return start(latestRelease.commit, latestRelease.binary(t), latestRelease.source(t)), start(currentVersion, harness.Binary(t), "..")
}

func (v *version) connect(t *testing.T) *kgo.Client {
	t.Helper()
	return newKafkaClient(t, v.kafkaAddrs, kgo.DialTLSConfig(nil), topicsByName())
}

// runProgram runs a command that may fail, and returns its standard output and its exit code.
func runProgram(t *testing.T, stdin, program string, args ...string) (stdout []byte, code int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env, cmd.Stdin = harness.ChildEnv(), strings.NewReader(stdin)
	stdout, err := cmd.Output()
	require.NoError(t, ctx.Err(), "%s %q", program, args)
	if _, exited := errors.AsType[*exec.ExitError](err); !exited {
		require.NoError(t, err)
	}
	return stdout, cmd.ProcessState.ExitCode()
}

// jsonValues returns the JSON values of a text, or the text itself if it is not JSON.
func jsonValues(text []byte) any {
	values := []any{}
	dec := json.NewDecoder(bytes.NewReader(text))
	dec.UseNumber()
	for dec.More() {
		var v any
		if dec.Decode(&v) != nil {
			return fmt.Sprintf("%q", text)
		}
		values = append(values, v)
	}
	return values
}
