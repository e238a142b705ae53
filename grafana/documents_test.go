package grafana_test

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/client"
)

// code is an inline code span, or a line of a fenced code block, in a Markdown document.
type code struct {
	where, text string
	// blockLanguage is the language of the enclosing block, "-" for a block without a language, or empty for an inline
	// span.
	blockLanguage string
}

var codeSpan = regexp.MustCompile("`([^`]+)`")

// codeIn returns the code in a Markdown document. A PromQL block is returned as a single element.
func codeIn(name, text string) ([]code, error) {
	var out []code
	blockLanguage, paragraph := "", ""
	for i, line := range strings.Split(text, "\n") {
		where := fmt.Sprintf("%s:%d", name, i+1)
		lang, fence := strings.CutPrefix(strings.TrimSpace(line), "```")
		switch {
		case blockLanguage == "" && (fence || strings.TrimSpace(line) == ""):
			spans, err := spansIn(where, paragraph)
			if err != nil {
				return nil, err
			}
			out, paragraph = append(out, spans...), ""
		default:
		}
		switch {
		case fence && blockLanguage != "":
			blockLanguage = ""
		case fence:
			blockLanguage = lang
			if blockLanguage == "" {
				blockLanguage = "-"
			}
			if lang == "promql" {
				out = append(out, code{where: where, blockLanguage: blockLanguage})
			}
		case blockLanguage == "promql":
			out[len(out)-1].text += line + "\n"
		case blockLanguage != "":
			out = append(out, code{where, line, blockLanguage})
		default:
			paragraph += line + " "
		}
	}
	spans, err := spansIn(name, paragraph)
	return append(out, spans...), err
}

// spansIn returns the inline code spans of a paragraph. where is the location of the paragraph's end.
func spansIn(where, paragraph string) ([]code, error) {
	if strings.Count(paragraph, "`")%2 != 0 {
		return nil, fmt.Errorf("%s: unterminated code span", where)
	}
	var out []code
	for _, m := range codeSpan.FindAllStringSubmatch(paragraph, -1) {
		out = append(out, code{where: "before " + where, text: m[1]})
	}
	return out, nil
}

// documents returns the contents of all Markdown files in the repository, by path.
func documents(t *testing.T) map[string]string {
	t.Helper()
	out := make(map[string]string)
	require.NoError(t, filepath.WalkDir("..", func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() && (d.Name() == ".git" || d.Name() == "node_modules" || d.Name() == "bin") {
			return filepath.SkipDir
		}
		if filepath.Ext(path) == ".md" {
			b, err := os.ReadFile(path)
			out[strings.TrimPrefix(path, "../")] = string(b)
			return err
		}
		return nil
	}))
	return out
}

var (
	// metricPrefix matches code that mentions a StreamHouse, process or Go runtime metric.
	metricPrefix = regexp.MustCompile(`\b(?:streamhouse|process|go)_[a-z]`)
	// listedMetric matches a metric with its label names, as written in the reference tables.
	listedMetric = regexp.MustCompile(`^([a-z_][a-z0-9_]*)(?:\{([a-z_]+(?:, ?[a-z_]+)*)\})?$`)
	// grepPattern matches a grep pattern for the start of a line in /metrics.
	grepPattern = regexp.MustCompile(`\^((?:streamhouse|process|go)_[^' ]*)`)
	// abbreviatedMetric matches a metric name whose prefix is elided because the previous name shares it.
	abbreviatedMetric = regexp.MustCompile(`^…(_[a-z0-9_]+)$`)
	// alternativeGroup matches a parenthesized group of alternatives.
	alternativeGroup = regexp.MustCompile(`\(([^()]*)\)`)
	// literalPrefix matches the literal start of a pattern.
	literalPrefix = regexp.MustCompile(`^[a-z0-9_]+`)
)

// checkDocument checks that every metric and label in a document is exported. It returns the number of code spans and
// lines that mention a metric.
func checkDocument(exported map[string]map[string]bool, name, text string) (found int, err error) {
	pieces, err := codeIn(name, text)
	if err != nil {
		return 0, err
	}
	previousMetric := ""
	for _, c := range pieces {
		if m := abbreviatedMetric.FindStringSubmatch(c.text); m != nil && previousMetric != "" {
			if !hasMetricWithSuffix(exported, previousMetric, m[1]) {
				return 0, fmt.Errorf("%s: no metric shares a prefix with %s and ends in %s", c.where, previousMetric, m[1])
			}
			found++
			continue
		}
		if !metricPrefix.MatchString(c.text) {
			continue
		}
		found++
		previousMetric = c.text
		if err := checkCode(exported, c); err != nil {
			return 0, fmt.Errorf("%s: %s: %w", c.where, c.text, err)
		}
	}
	return found, nil
}

// checkCode checks one piece of code, which is a metric name, a PromQL expression or a shell command.
func checkCode(exported map[string]map[string]bool, c code) error {
	if m := listedMetric.FindStringSubmatch(c.text); m != nil {
		return checkListed(exported, m[1], m[2])
	}
	if c.blockLanguage == "" || c.blockLanguage == "promql" {
		return checkNames(exported, c.text)
	}
	patterns := grepPattern.FindAllStringSubmatch(c.text, -1)
	for _, m := range patterns {
		for _, one := range alternatives(m[1]) {
			if start := literalPrefix.FindString(one); !hasMetricWithPrefix(exported, start) {
				return fmt.Errorf("no metric begins with %s", start)
			}
		}
	}
	for _, m := range regexp.MustCompile(`\b(streamhouse_[a-z0-9_]+)`).FindAllString(grepPattern.ReplaceAllString(c.text, ""), -1) {
		if err := checkListed(exported, m, ""); err != nil {
			return err
		}
	}
	return nil
}

func checkListed(exported map[string]map[string]bool, metric, labels string) error {
	labelSet := exported[metric]
	if labelSet == nil {
		labelSet = exported[metric+"_count"] // Histograms are exported with a suffix.
	}
	if labelSet == nil {
		return fmt.Errorf("nothing exports %s", metric)
	}
	for label := range strings.SplitSeq(labels, ",") {
		if label = strings.TrimSpace(label); label != "" && !labelSet[label] {
			return fmt.Errorf("%s has no label %s", metric, label)
		}
	}
	return nil
}

func hasMetricWithPrefix(exported map[string]map[string]bool, start string) bool {
	for name := range exported {
		if strings.HasPrefix(name, start) {
			return true
		}
	}
	return false
}

// hasMetricWithSuffix reports whether an exported metric consists of some leading words of fullName, followed by
// suffix.
func hasMetricWithSuffix(exported map[string]map[string]bool, fullName, suffix string) bool {
	for {
		i := strings.LastIndexByte(fullName, '_')
		if i < 0 {
			return false
		}
		fullName = fullName[:i]
		if checkListed(exported, fullName+suffix, "") == nil {
			return true
		}
	}
}

// alternatives expands the parenthesized alternatives in pattern into all combinations.
func alternatives(pattern string) []string {
	at := alternativeGroup.FindStringSubmatchIndex(pattern)
	if at == nil {
		return []string{pattern}
	}
	var out []string
	for one := range strings.SplitSeq(pattern[at[2]:at[3]], "|") {
		out = append(out, alternatives(pattern[:at[0]]+one+pattern[at[1]:])...)
	}
	return out
}

// recordingRegisterer is a Registerer that records the name and labels of each metric, even if the metric has no
// samples yet.
type recordingRegisterer struct {
	prometheus.Registerer

	labels map[string]map[string]bool
}

var descriptorPattern = regexp.MustCompile(`fqName: "([^"]+)".*variableLabels: \{([^}]*)\}`)

// Register implements prometheus.Registerer.
func (d recordingRegisterer) Register(c prometheus.Collector) error {
	ch := make(chan *prometheus.Desc)
	go func() {
		defer close(ch)
		c.Describe(ch)
	}()
	for one := range ch {
		m := descriptorPattern.FindStringSubmatch(one.String())
		if m == nil {
			return fmt.Errorf("cannot parse descriptor %s", one)
		}
		d.labels[m[1]] = make(map[string]bool)
		for label := range strings.SplitSeq(m[2], ",") {
			d.labels[m[1]][label] = true
		}
	}
	return d.Registerer.Register(c)
}

// clientMetrics returns the label names of each metric that the Go client exports.
func clientMetrics(t *testing.T) map[string]map[string]bool {
	t.Helper()
	d := recordingRegisterer{prometheus.NewRegistry(), make(map[string]map[string]bool)}
	c, err := client.New(client.Config{Registerer: d})
	require.NoError(t, err)
	require.NoError(t, c.Close())
	require.Contains(t, d.labels["streamhouse_client_produced_records_total"], "topic")
	return d.labels
}

func TestCodeInDocuments(t *testing.T) {
	exported := map[string]map[string]bool{
		"streamhouse_x_total": {"topic": true}, "streamhouse_x_seconds_count": {"le": true}, "streamhouse_x_seconds_sum": nil,
	}
	for _, good := range []string{
		"`streamhouse_x_total{topic}` and `streamhouse_x_seconds`, `…_total`", "`sum by (topic) (rate(streamhouse_x_total{topic=\"a\"}[1m]))`",
		"```sh\ncurl x | grep -E '^streamhouse_x_(total|seconds_(sum|count)).*y'\n```", "```promql\nstreamhouse_x_total\n  > 0\n```", "streamhouse_y",
	} {
		_, err := checkDocument(exported, "good", good)
		require.NoError(t, err, good)
	}
	for _, wrong := range []string{
		"`streamhouse_y`", "`streamhouse_x_total{y}`", "`streamhouse_x_total{y=\"a\"}`", "`sum by (y) (streamhouse_x_total)`", "`sum(streamhouse_x_total`",
		"`streamhouse_x_total`, `…_bytes`", "```sh\ngrep '^streamhouse_x_(total|bytes)'\n```", "```sh\ngrep streamhouse_y\n```", "```promql\nstreamhouse_x_total >\n```",
		"`a",
	} {
		_, err := checkDocument(exported, "wrong", wrong)
		require.Error(t, err, wrong)
	}
}

// testDocuments checks that every metric and label mentioned in the documentation is exported.
func (l *liveTest) testDocuments(t *testing.T) {
	exported := l.exportedLabels(t)
	maps.Copy(exported, clientMetrics(t))
	found := make(map[string]int)
	for name, text := range documents(t) {
		n, err := checkDocument(exported, name, text)
		require.NoError(t, err)
		if n > 0 {
			found[name] = n
		}
	}
	for name, least := range map[string]int{
		"docs/reference/metrics.md": 60, "docs/operating/monitoring.md": 4, "docs/clients/go.md": 10, "docs/runbooks/S3UploadFailed.md": 3,
	} {
		require.GreaterOrEqual(t, found[name], least, name)
	}
	t.Logf("pieces of code that name metrics: %v", found)
}
