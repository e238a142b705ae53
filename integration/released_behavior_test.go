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

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// behavior maps each input that a version accepted to its meaning, which is a JSON value. An input that is missing was
// rejected, and a later version may accept it.
type behavior map[string]any

// comparison holds the behavior of a release and of this version.
type comparison struct{ before, now behavior }

// disagreement is a set of inputs that two releases treat differently, so that this version cannot follow both.
type disagreement struct {
	// name is the first column of its row in docs/reference/compatibility.md.
	name string
	// commit is the release that this version does not follow, and subject is the subtest.
	commit, subject string
	// inputs is a regular expression for whole inputs.
	inputs string
}

var disagreements = []disagreement{
	{"`produce --input json` gets unknown, duplicate or conflicting fields", "2072b31", "commands", `\S+ produce copy --input json < \{"value":"v",.*`},
	{"`max.message.bytes` exceeds `--max-record-bytes`", "2072b31", "topic configs", `max\.message\.bytes="\d{7,8}"`},
	{"A field of a schema config is `null`", "25736e3d", "registry", `config \w+=null`},
	{"A registration outside an import has `version`", "25736e3d", "registry", `registration of a \w+ schema with version=-?\d+`},
	{"A request has `schemaTagsToAdd` or `schemaTagsToRemove`", "25736e3d", "registry", `registration .* with schemaTagsTo\w+(=(-1|2|true))?`},
	{"A new version has `propagateSchemaTags`, and the latest version has tags", "25736e3d", "registry", `registration after a version with tags, with propagateSchemaTags`},
	{"A schema config has the `compatibilityPolicy` `LOGICAL`", "25736e3d", "registry", `config compatibilityPolicy="LOGICAL"`},
	{"The latest schema is registered again after metadata or rules were configured", "25736e3d", "registry", `the latest schema of .* got (default|override)\w+`},
	{"An earlier schema is registered again after metadata or rules were configured", "cf2cc1a4", "registry", `the first schema of .* got (default|override)\w+`},
	{"Several versions have the registered schema", "25736e3d", "registry", `a schema that two versions have`},
	{"A new version lacks the property that `compatibilityGroup` names", "25736e3d", "registry", `a version without the property of its compatibility group`},
	{"A number such as `1.0` is written to a union of Avro records", "25736e3d", "commands", `\S+ (produce|consume) union.*`},
	{"A whole Avro schema is `bytes`", "25736e3d", "commands", `\S+ (produce|consume) bytes.*`},
	{"A whole Avro schema is `bytes`", "25736e3d", "records", `bytes .*, reported as ambiguous`},
	{"A whole Avro schema is a decimal", "cf2cc1a4", "records", `decimal .*, reported as ambiguous`},
}

// Whatever a release accepts, this version accepts too, and it has the same meaning. One node of each version gets the
// same inputs. Most of them are generated, so the test also finds the changes that nobody has thought of.
func TestReleasedBehaviorRemains(t *testing.T) {
	t.Parallel()
	all := startVersions(t)
	everyRelease := func(release) bool { return true }
	topicConfigs, groupConfigs := findTopicConfigs(t, all), findGroupConfigs(t, all)
	for _, subject := range []struct {
		name    string
		has     func(release) bool
		observe func(*testing.T, *version) behavior
	}{
		{"registry routes", release.hasMoves, observeRegistryRoutes}, // It needs an empty registry.
		{"commands", everyRelease, observeCommands},
		{"topic configs over gRPC", everyRelease, topicConfigs.observeGRPC},
		{"topic configs", release.servesKafka, topicConfigs.observeKafka},
		{"group configs", release.hasMoves, groupConfigs.observeKafka},
		{"broker configs", release.servesKafka, observeBrokerConfigs},
		{"request versions", release.servesKafka, observeRequestVersions},
		{"producers", release.servesKafka, observeProducers},
		{"registry", release.hasMoves, observeRegistry},
	} {
		t.Run(subject.name, func(t *testing.T) {
			observed := observeEach(t, append(all.with(subject.has), all.current), subject.observe)
			now := observed[all.current.commit]
			delete(observed, all.current.commit)
			comparisons := make(map[string]comparison)
			for commit, before := range observed {
				comparisons[commit] = comparison{before, now}
			}
			requireSameBehavior(t, comparisons)
		})
	}
	t.Run("settings", func(t *testing.T) { requireSameBehavior(t, observeEach(t, all.released, observeSettings)) })
	// This subtest is the last one, because it upgrades the nodes.
	t.Run("records", func(t *testing.T) { requireSameBehavior(t, observeEach(t, all.with(release.hasMoves), observeRecords)) })
}

// observeEach observes the versions concurrently, and returns the results by commit.
func observeEach[T any](t *testing.T, versions []*version, observe func(*testing.T, *version) T) map[string]T {
	t.Helper()
	var (
		wg      sync.WaitGroup
		mu      sync.Mutex
		results = make(map[string]T)
	)
	for _, v := range versions {
		wg.Go(func() {
			t.Run(v.commit, func(t *testing.T) {
				result := observe(t, v)
				mu.Lock()
				defer mu.Unlock()
				results[v.commit] = result
			})
		})
	}
	wg.Wait()
	require.Len(t, results, len(versions), "every version must be observed")
	return results
}

// The manual's first table of disagreements lists exactly the exceptions that TestReleasedBehaviorRemains makes.
func TestDisagreementsAreDocumented(t *testing.T) {
	manual, err := os.ReadFile("../docs/reference/compatibility.md")
	require.NoError(t, err)
	_, section, _ := strings.Cut(string(manual), "#### Commands, configs and schemas\n")
	section, _, _ = strings.Cut(section, "\n#")
	_, rows, _ := strings.Cut(section, "--- |\n")
	documented, excepted := make(map[string]bool), make(map[string]bool)
	for _, row := range regexp.MustCompile(`(?m)^\| (.+?) \|`).FindAllStringSubmatch(rows, -1) {
		documented[row[1]] = true
	}
	for _, d := range disagreements {
		excepted[d.name] = true
	}
	require.Equal(t, excepted, documented)
}

// requireSameBehavior fails for each input that a release accepts, and that this version rejects or gives another meaning. A
// disagreement excuses that only if another release differs too, and must excuse at least one input.
func requireSameBehavior(t *testing.T, byCommit map[string]comparison) {
	t.Helper()
	for _, commit := range slices.Sorted(maps.Keys(byCommit)) {
		before, now := byCommit[commit].before, byCommit[commit].now
		require.NotEmpty(t, before, commit)
		own := slices.DeleteFunc(slices.Clone(disagreements), func(d disagreement) bool {
			return d.commit != commit || strings.ReplaceAll(d.subject, " ", "_") != path.Base(t.Name())
		})
		excused := make([]int, len(own))
		for _, input := range slices.Sorted(maps.Keys(before)) {
			change := before.changeIn(now, input)
			if change == "" {
				continue
			}
			disputed := slices.ContainsFunc(slices.Collect(maps.Values(byCommit)), func(other comparison) bool { return before.changeIn(other.before, input) != "" })
			i := slices.IndexFunc(own, func(d disagreement) bool { return regexp.MustCompile("^(" + d.inputs + ")$").MatchString(input) })
			if i >= 0 && disputed {
				excused[i]++
			} else {
				t.Errorf("%s accepts %s\n\t%s", commit, input, change)
			}
		}
		for i, d := range own {
			assert.Positive(t, excused[i], "this version follows %s in %q, so remove the exception", commit, d.name)
		}
		t.Logf("%s: compared %d inputs; excused: %v", commit, len(before), excused)
	}
}

// unstableFields differ between two runs of one version, or are meant for people.
var unstableFields = []string{
	"time", "timestamp_ms", "ts", "created", "updated", "uuid", "registered", "message", "messages", "error", "lag_seconds", "oldest_due_age_seconds",
	"uploaded_end_offset", "segments", "segment_bytes", "compaction", "seconds", "receipt",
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

// currentVersion takes the place of this version's commit.
const currentVersion = "current"

// version is a running node of a release or of this version.
type version struct {
	release
	program string
	cluster *harness.Cluster
	node    *harness.Node
	// kafkaAddrs is empty if the release does not serve Kafka clients.
	kafkaAddrs []string
	// root is the directory of the source.
	root string
}

// untouched is the name of a topic and of a group whose configs are the defaults.
const untouched = "untouched"

type versions struct {
	released []*version
	current  *version
}

func startVersions(t *testing.T) versions {
	t.Helper()
	start := func(r release, program, root string) *version {
		c := harness.NewCluster(t, harness.Options{Plaintext: true, Nodes: 1, Flags: fastUploadFlags(map[string]string{
			"shards": "1", "upload-interval": "1h", "raft-heartbeat-timeout": "500ms", "raft-election-timeout": "500ms", "raft-lease-timeout": "500ms",
		})})
		v := &version{release: r, program: program, cluster: c, node: c.Nodes[0], root: root}
		v.node.Binary = program
		if r.servesKafka() {
			v.kafkaAddrs = c.ListenKafka()
		}
		if r.hasMoves() {
			v.node.SetFlag("http-api", "true")
		}
		c.Start()
		return v
	}
	all := versions{current: start(release{commit: currentVersion, featureLevel: fsm.FeatureLevel}, harness.Binary(t), "..")}
	for _, r := range releases {
		all.released = append(all.released, start(r, r.binary(t), r.source(t)))
	}
	for _, v := range append(all.released, all.current) {
		v.cluster.WaitInSync(syncTimeout)
		v.cluster.CreateTopic(untouched, 1, nil)
	}
	return all
}

func (all versions) with(feature func(release) bool) []*version {
	return slices.DeleteFunc(slices.Clone(all.released), func(v *version) bool { return !feature(v.release) })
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
