package integration_test

import (
	"bytes"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/common/model"
	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"

	"github.com/streamhouse/streamhouse/integration/harness"
)

// runbookBaseURL is the base URL of the runbook links in the alerts.
const runbookBaseURL = "https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/"

// rule is a recording or alerting rule as written in a rule file.
type rule struct {
	Record      string            `yaml:"record,omitempty"`
	Alert       string            `yaml:"alert,omitempty"`
	Expr        string            `yaml:"expr"`
	For         string            `yaml:"for,omitempty"`
	Labels      map[string]string `yaml:"labels"`
	Annotations map[string]string `yaml:"annotations"`
}

type ruleFile struct {
	Groups []struct {
		Name  string `yaml:"name"`
		Rules []rule `yaml:"rules"`
	} `yaml:"groups"`
}

// deployPath returns the path of a file under deploy/.
func deployPath(t *testing.T, elem ...string) string {
	t.Helper()
	root, err := harness.Root()
	require.NoError(t, err)
	return filepath.Join(append([]string{root, "deploy"}, elem...)...)
}

// decodeStrictly decodes a YAML file and rejects unknown keys.
func decodeStrictly(t *testing.T, path string, into any) {
	t.Helper()
	data, err := os.ReadFile(path)
	require.NoError(t, err)
	dec := yaml.NewDecoder(bytes.NewReader(data))
	dec.KnownFields(true)
	require.NoError(t, dec.Decode(into), path)
}

// readAlerts returns the alerts in alerts.yml by name.
func readAlerts(t *testing.T) map[string]rule {
	t.Helper()
	var f ruleFile
	decodeStrictly(t, deployPath(t, "prometheus", "rules", "alerts.yml"), &f)
	alerts := make(map[string]rule)
	for _, g := range f.Groups {
		for _, r := range g.Rules {
			require.NotEmpty(t, r.Alert, "alerts.yml contains a rule that is not an alert")
			require.NotContains(t, alerts, r.Alert)
			alerts[r.Alert] = r
		}
	}
	return alerts
}

// runTool runs a binary from bin/ and returns its combined output.
func runTool(t *testing.T, stdin []byte, name string, args ...string) (string, error) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), harness.ToolPath(t, name), args...)
	cmd.Stdin = bytes.NewReader(stdin)
	cmd.Env = append(os.Environ(), "GOGC=400") // promtool allocates quickly, but its heap is small.
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func requireTool(t *testing.T, name string, args ...string) {
	t.Helper()
	out, err := runTool(t, nil, name, args...)
	require.NoError(t, err, out)
}

// promtool and amtool accept the files in deploy/, and the rules pass their unit tests with unscaled durations.
func TestRulesPassPromtool(t *testing.T) {
	t.Parallel()
	rules, err := filepath.Glob(deployPath(t, "prometheus", "rules", "*.yml"))
	require.NoError(t, err)
	require.Len(t, rules, 2)
	tests, err := filepath.Glob(deployPath(t, "prometheus", "rules", "tests", "*_test.yml"))
	require.NoError(t, err)
	if !harness.Nightly() { // A whole day takes longer to evaluate than all other tests together.
		tests = slices.DeleteFunc(tests, func(path string) bool { return filepath.Base(path) == "healthyday_test.yml" })
	}
	require.NotEmpty(t, tests)
	requireTool(t, "promtool", "check", "config", deployPath(t, "prometheus", "prometheus.yml"))
	requireTool(t, "promtool", append([]string{"check", "rules"}, rules...)...)
	for _, path := range tests {
		t.Run(filepath.Base(path), func(t *testing.T) { runRuleTests(t, path) })
	}
	requireTool(t, "amtool", "check-config", deployPath(t, "alertmanager", "alertmanager.yml"))

	tested := expectedAlerts(t, tests)
	for name := range readAlerts(t) {
		require.Contains(t, tested, name, "no promtool test expects this alert to fire")
	}
}

// runRuleTests runs each test of a promtool file with only the rules that it can observe. promtool evaluates every rule
// at every step, which takes minutes for all tests.
func runRuleTests(t *testing.T, path string) {
	t.Helper()
	var recording, alerts ruleFile
	decodeStrictly(t, deployPath(t, "prometheus", "rules", "recording.yml"), &recording)
	decodeStrictly(t, deployPath(t, "prometheus", "rules", "alerts.yml"), &alerts)
	all := ruleFile{Groups: slices.Concat(recording.Groups, alerts.Groups)}
	var f struct {
		RuleFiles []string         `yaml:"rule_files"`
		Interval  string           `yaml:"evaluation_interval"`
		Tests     []map[string]any `yaml:"tests"`
	}
	decodeStrictly(t, path, &f)
	require.NotEmpty(t, f.Tests, path)
	dir := t.TempDir()
	write := func(name string, content any) string {
		data, err := yaml.Marshal(content)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), data, 0o600))
		return string(data)
	}
	for _, test := range f.Tests {
		single := f
		single.RuleFiles, single.Tests = []string{"rules.yml"}, []map[string]any{test}
		write("rules.yml", observedRules(all, write("test.yml", single)))
		out, err := runTool(t, nil, "promtool", "test", "rules", filepath.Join(dir, "test.yml"))
		require.NoError(t, err, "%s: %s\n%s", filepath.Base(path), test["name"], out)
	}
}

// alertSelector matches a selector of alerts, and captures the name or the pattern if it starts with one.
var alertSelector = regexp.MustCompile(`ALERTS(?:\{alertname=~?"([^"]+)")?`)

// observedRules returns the rules that a test names or selects, and the rules that those use.
func observedRules(all ruleFile, test string) ruleFile {
	var selectors []*regexp.Regexp
	for _, m := range alertSelector.FindAllStringSubmatch(test, -1) {
		selectors = append(selectors, regexp.MustCompile(m[1])) // Without a name, it matches every alert.
	}
	observed := make(map[string]bool)
	for text, grown := test, true; grown; {
		grown = false
		for _, g := range all.Groups {
			for _, r := range g.Rules {
				name := r.Record + r.Alert
				selected := r.Alert != "" && slices.ContainsFunc(selectors, func(s *regexp.Regexp) bool { return s.MatchString(name) })
				if !observed[name] && (selected || strings.Contains(text, name)) {
					observed[name], grown = true, true
					text += r.Expr + r.Annotations["summary"] + r.Annotations["description"] // An annotation can run a query.
				}
			}
		}
	}
	out := ruleFile{Groups: slices.Clone(all.Groups)}
	for i, g := range out.Groups {
		out.Groups[i].Rules = slices.DeleteFunc(slices.Clone(g.Rules), func(r rule) bool { return !observed[r.Record+r.Alert] })
	}
	return out
}

// A test that expects no alert would pass if the alert were not loaded.
func TestObservedRulesAreLoaded(t *testing.T) {
	t.Parallel()
	var all ruleFile
	require.NoError(t, yaml.Unmarshal([]byte(`groups: [{rules: [
		{record: "job:a", expr: up}, {record: "job:b", expr: "job:a"}, {alert: NodeDown, expr: "job:b"}, {alert: QueueFull, expr: up}]}]`), &all))
	for test, want := range map[string][]string{
		`job:b`:                           {"job:a", "job:b"},
		`alertname: NodeDown`:             {"job:a", "job:b", "NodeDown"},
		`ALERTS{alertname=~"Queue.*"}`:    {"QueueFull"},
		`ALERTS{alertstate="firing"}[1m]`: {"job:a", "job:b", "NodeDown", "QueueFull"},
	} {
		var loaded []string
		for _, r := range observedRules(all, test).Groups[0].Rules {
			loaded = append(loaded, r.Record+r.Alert)
		}
		require.Equal(t, want, loaded, test)
	}
}

// alertname matches an alert's name in an expression or in labels.
var alertname = regexp.MustCompile(`alertname="(\w+)"`)

// expectedAlerts returns the alerts that at least one promtool test expects to fire.
func expectedAlerts(t *testing.T, tests []string) map[string]bool {
	t.Helper()
	expected := make(map[string]bool)
	for _, path := range tests {
		data, err := os.ReadFile(path)
		require.NoError(t, err)
		var f struct {
			Tests []struct {
				Alerts []struct {
					Name   string `yaml:"alertname"`
					Expect []any  `yaml:"exp_alerts"`
				} `yaml:"alert_rule_test"`
				Exprs []struct {
					Expect []struct {
						Labels string `yaml:"labels"`
					} `yaml:"exp_samples"`
				} `yaml:"promql_expr_test"`
			} `yaml:"tests"`
		}
		require.NoError(t, yaml.Unmarshal(data, &f), path)
		for _, test := range f.Tests {
			for _, a := range test.Alerts {
				if len(a.Expect) > 0 {
					expected[a.Name] = true
				}
			}
			for _, e := range test.Exprs {
				for _, s := range e.Expect {
					if m := alertname.FindStringSubmatch(s.Labels); m != nil {
						expected[m[1]] = true
					}
				}
			}
		}
	}
	return expected
}

// Every alert that an inhibition rule names as its source or target exists.
func TestInhibitedAlertsExist(t *testing.T) {
	t.Parallel()
	data, err := os.ReadFile(deployPath(t, "alertmanager", "alertmanager.yml"))
	require.NoError(t, err)
	var f struct {
		Rules []struct {
			Sources []string `yaml:"source_matchers"`
			Targets []string `yaml:"target_matchers"`
		} `yaml:"inhibit_rules"`
	}
	require.NoError(t, yaml.Unmarshal(data, &f))
	require.NotEmpty(t, f.Rules)
	alerts := readAlerts(t)
	for _, r := range f.Rules {
		for _, matchers := range [][]string{r.Sources, r.Targets} {
			require.Len(t, matchers, 1)
			m := regexp.MustCompile(`^alertname=~?"([\w|]+)"$`).FindStringSubmatch(matchers[0])
			require.NotNil(t, m, matchers[0])
			for name := range strings.SplitSeq(m[1], "|") {
				require.Contains(t, alerts, name)
			}
		}
	}
}

// Every alert has a summary, a description and a runbook. Every runbook is listed in the index, and either belongs to
// an alert or describes a procedure.
func TestRunbooks(t *testing.T) {
	t.Parallel()
	root, err := harness.Root()
	require.NoError(t, err)
	dir := filepath.Join(root, "docs", "runbooks")
	index, err := os.ReadFile(filepath.Join(dir, "README.md"))
	require.NoError(t, err)
	alerts := readAlerts(t)
	for name, r := range alerts {
		require.Contains(t, []string{"critical", "warning"}, r.Labels["severity"], name)
		require.NotEmpty(t, r.Annotations["summary"], name)
		require.Contains(t, r.Annotations["description"], "{{ ", "%s: the description must include a label or a value", name)
		require.Equal(t, runbookBaseURL+name+".md", r.Annotations["runbook_url"])
		page, err := os.ReadFile(filepath.Join(dir, name+".md"))
		require.NoError(t, err)
		require.True(t, strings.HasPrefix(string(page), "# "+name+" ("+r.Labels["severity"]+")\n"), name)
		require.Contains(t, string(index), "["+name+"]("+name+".md) | "+r.Labels["severity"]+" |")
		for _, link := range regexp.MustCompile(`\]\(([^)]+\.md)\)`).FindAllStringSubmatch(string(page), -1) {
			require.FileExists(t, filepath.Join(dir, link[1]), name)
		}
	}
	pages, err := filepath.Glob(filepath.Join(dir, "*.md"))
	require.NoError(t, err)
	for _, p := range pages {
		name := strings.TrimSuffix(filepath.Base(p), ".md")
		if page, err := os.ReadFile(p); err == nil && strings.HasPrefix(string(page), "# "+name+" (procedure)\n") {
			require.Contains(t, string(index), "["+name+"]("+name+".md) | ")
			continue
		}
		if name != "README" {
			require.Contains(t, alerts, name, "the runbook has no alert")
		}
	}
	for name, want := range map[string]string{"ConsumerLagHigh": "5m", "S3UploadFailed": "", "CacheHitRateLow": "10m"} {
		require.Contains(t, alerts, name)
		require.Equal(t, want, alerts[name].For, name)
	}
}

// Alertmanager routes each alert to the receiver for its severity.
func TestAlertRoutes(t *testing.T) {
	t.Parallel()
	for severity, receiver := range receivers {
		out, err := runTool(t, nil, "amtool", "config", "routes", "test",
			"--config.file="+deployPath(t, "alertmanager", "alertmanager.yml"), "severity="+severity)
		require.NoError(t, err, out)
		require.Equal(t, receiver, lastLine(out))
	}
}

// receivers maps each severity to its Alertmanager receiver.
var receivers = map[string]string{"critical": "on-call", "warning": "team"}

func lastLine(s string) string {
	lines := strings.Split(strings.TrimSpace(s), "\n")
	return lines[len(lines)-1]
}

// promtool accepts a node's metrics, except for two gauges whose names cannot change because they have been released.
func TestMetricsPassPromtool(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{Nodes: 1, Flags: fastUploadFlags(nil)})
	c.CreateTopic("orders", 2, nil)
	_, err := produce(callContext(t), c.Nodes[0], "orders", 0, "x", 0)
	require.NoError(t, err)
	body, err := c.Nodes[0].MetricsText(t.Context())
	require.NoError(t, err)
	out, err := runTool(t, body, "promtool", "check", "metrics")
	require.Error(t, err, "promtool now accepts all metrics; remove the two exceptions from this test")
	exceptions := map[string]bool{
		`streamhouse_partitions_total non-counter metrics should not have "_total" suffix`: false,
		`streamhouse_topics_total non-counter metrics should not have "_total" suffix`:     false,
	}
	for line := range strings.Lines(strings.TrimSpace(out)) {
		line = strings.TrimSpace(line)
		require.Contains(t, slices.Collect(maps.Keys(exceptions)), line)
		exceptions[line] = true
	}
	for line, seen := range exceptions {
		require.True(t, seen, line)
	}
}

var durationPattern = regexp.MustCompile(`\b\d+(?:ms|s|m|h|d|w|y)\b`)

// scaleRules copies a rule file with all durations divided by factor, and returns the path of the copy.
func scaleRules(t *testing.T, path string, factor time.Duration) string {
	t.Helper()
	data, err := os.ReadFile(path)
	require.NoError(t, err)
	var doc yaml.Node
	require.NoError(t, yaml.Unmarshal(data, &doc))
	require.Positive(t, scaleNode(t, &doc, factor))
	out, err := yaml.Marshal(&doc)
	require.NoError(t, err)
	scaled := filepath.Join(t.TempDir(), filepath.Base(path))
	require.NoError(t, os.WriteFile(scaled, out, 0o600))
	return scaled
}

// scaleNode divides all durations under a YAML node by factor, and returns how many it changed.
func scaleNode(t *testing.T, n *yaml.Node, factor time.Duration) int {
	t.Helper()
	scaled := 0
	for i, child := range n.Content {
		if n.Kind == yaml.MappingNode && i%2 == 1 && slices.Contains([]string{"expr", "for", "interval", "keep_firing_for"}, n.Content[i-1].Value) {
			child.Value = durationPattern.ReplaceAllStringFunc(child.Value, func(s string) string {
				d, err := model.ParseDuration(s)
				require.NoError(t, err)
				require.Zero(t, d%model.Duration(factor*time.Millisecond), "%s does not scale to a whole number of milliseconds", s)
				scaled++
				return (d / model.Duration(factor)).String()
			})
			continue
		}
		scaled += scaleNode(t, child, factor)
	}
	return scaled
}
