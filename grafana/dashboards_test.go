package grafana_test

import (
	"bytes"
	"flag"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"

	"github.com/streamhouse/streamhouse/grafana"
	"github.com/streamhouse/streamhouse/integration/harness"
)

var update = flag.Bool("update", false, "write the files in dashboards/")

func TestMain(m *testing.M) { harness.Main(m) }

// flatDashboards returns the dashboards with each row replaced by its panels.
func flatDashboards() []grafana.Dashboard {
	all := grafana.All()
	for i, d := range all {
		var panels []grafana.Panel
		for _, p := range d.Panels {
			if p.Type != "row" {
				panels = append(panels, p)
			}
			panels = append(panels, p.Panels...)
		}
		all[i].Panels = panels
	}
	return all
}

// healthTitles lists the first panels of the overview. The other dashboards start with the first four.
var healthTitles = []string{
	"Nodes", "Quorum", "Shards without a leader", "Fitness",
	"Stalled Raft groups", "Log write time", "Free disk", "Upload backlog", "Firing alerts",
}

func isHealthPanel(p grafana.Panel) bool { return slices.Contains(healthTitles, p.Title) }

// requiredPanels lists the remaining panels of each dashboard except Internals in order, with the metrics that their
// expressions must use.
var requiredPanels = map[string][]struct{ title, metrics string }{
	"streamhouse-overview": {
		{"Producer throughput", "streamhouse_producer_records_total"},
		{"Consumer throughput", "streamhouse_consumer_records_total"},
		{"Consumer lag", "streamhouse_consumer_lag"},
		{"Producer latency", "streamhouse_producer_latency_seconds_bucket"},
		{"Partition leaders per node", "streamhouse_partitions_led"},
		{"Error rates", "streamhouse_producer_errors_total streamhouse_consumer_errors_total streamhouse_s3_errors_total"},
		{"Average batch size", "streamhouse_producer_batch_size_sum streamhouse_producer_batch_size_count"},
		{"Client findings", "streamhouse_client_findings"},
		{"Active clients", "streamhouse_clients"},
		{"Top clients by bytes written", "streamhouse_client_written_bytes_total"},
		{"Top clients by bytes read", "streamhouse_client_read_bytes_total"},
		{"Top clients by requests", "streamhouse_client_requests_total"},
		{"Top clients by errors", "streamhouse_client_errors_total"},
	},
	"streamhouse-producer": {
		{"Throughput by topic", "streamhouse_producer_records_total"},
		{"Bytes by topic", "streamhouse_producer_bytes_total"},
		{"Latency percentiles", "streamhouse_producer_latency_seconds_bucket"},
		{"Batch sizes", "streamhouse_producer_batch_size_bucket streamhouse_producer_batch_size_sum"},
		{"Error rates", "streamhouse_producer_errors_total"},
		{"Transactions", "streamhouse_transactions_total"},
		{"Commit latency", "streamhouse_transaction_commit_seconds_bucket"},
		{"Open transactions", "streamhouse_transactions_open"},
		{"Delayed transactions", "streamhouse_transaction_undelivered_seconds streamhouse_transaction_overdue_seconds"},
		{"Transaction limits", "streamhouse_transaction_limit_usage_ratio"},
	},
	"streamhouse-consumer": {
		{"Throughput by topic and group", "streamhouse_consumer_records_total"},
		{"Lag by partition", "streamhouse_consumer_lag"},
		{"Lag in seconds", "streamhouse_consumer_lag_seconds"},
		{"Max lag", "streamhouse_consumer_lag"},
		{"Rebalances", "streamhouse_consumer_rebalances_total"},
		{"Error rates", "streamhouse_consumer_errors_total"},
		{"Oldest open transaction", "streamhouse_transaction_oldest_open_seconds"},
		{"Queue lag", "streamhouse_queue_records"},
		{"Queue records", "streamhouse_queue_records"},
		{"Queue wait", "streamhouse_queue_oldest_due_age_seconds"},
		{"Queue outcomes", "streamhouse_queue_outcomes_total"},
		{"Dead letters", "streamhouse_queue_dead_letters_total streamhouse_queue_dropped_records_total"},
	},
	"streamhouse-storage": {
		{"Segment writes", "streamhouse_segment_writes_total"},
		{"Uploads", "streamhouse_segment_flushes_total"},
		{"Upload success rate", "streamhouse_s3_latency_seconds_count streamhouse_s3_errors_total"},
		{"PUT latency", "streamhouse_s3_latency_seconds_bucket"},
		{"Requests", "streamhouse_s3_requests_total"},
		{"Errors", "streamhouse_s3_errors_total"},
		{"Stored bytes", "streamhouse_object_bytes"},
		{"Segments", "streamhouse_metadata_segments"},
		{"Rewritten bytes", "streamhouse_merge_bytes_total streamhouse_merge_slowed_bytes_total"},
		{"Rewrite errors", "streamhouse_merge_errors_total"},
		{"Due work", "streamhouse_merge_due_seconds"},
		{"Age of deleted data", "streamhouse_dead_oldest_seconds streamhouse_janitor_deletion_overdue_seconds"},
		{"Dirty ratio", "streamhouse_compaction_dirty_ratio"},
		{"Held topics", "streamhouse_compaction_held_topics"},
		{"Entries in memory", "streamhouse_history_entries streamhouse_history_page_references"},
		{"Segments in pages", "streamhouse_history_segments"},
		{"Size of the pages", "streamhouse_history_page_bytes"},
		{"Backup size", "streamhouse_metadata_checkpoint_bytes"},
		{"Generations", "streamhouse_history_newest_generation streamhouse_history_unswept_generations"},
		{"Audit progress", "streamhouse_history_audit_progress_ratio"},
		{"Scrubber progress", "streamhouse_scrub_sealed_progress_ratio"},
		{"Mirror throughput", "streamhouse_mirror_copied_bytes_total"},
		{"Mirror lag", "streamhouse_mirror_lag_seconds"},
	},
	"streamhouse-cache": {
		{"Hit rate", "streamhouse_cache_hits_total streamhouse_cache_misses_total"},
		{"Size", "streamhouse_cache_size_bytes"},
		{"Hits and misses", "streamhouse_cache_hits_total streamhouse_cache_misses_total"},
		{"Operations per hour", "streamhouse_cache_hits_total streamhouse_cache_misses_total"},
		{"Utilization", "streamhouse_cache_size_bytes streamhouse_cache_capacity_bytes"},
		{"S3 GETs avoided", "streamhouse_cache_hits_total streamhouse_s3_requests_total"},
		{"Prefetching", "streamhouse_cache_prefetch_bytes_total streamhouse_cache_prefetch_wasted_bytes_total"},
		{"Hedged requests", "streamhouse_cache_hedges_total streamhouse_cache_hedges_won_total"},
	},
}

// The JSON files must match the definitions, because the other tests check only the definitions.
func TestDashboardsAreGenerated(t *testing.T) {
	for _, d := range grafana.All() {
		b, err := d.Encode()
		require.NoError(t, err)
		path := filepath.Join("dashboards", d.File())
		if *update {
			require.NoError(t, os.WriteFile(path, b, 0o644)) //nolint:gosec // the dashboards are not secret
		}
		have, err := os.ReadFile(path)
		require.NoError(t, err)
		require.Equal(t, string(b), string(have), "run make generate")
	}
	files, err := filepath.Glob("dashboards/*")
	require.NoError(t, err)
	require.Len(t, files, len(grafana.All()))
}

func TestDashboardsHaveRequiredPanels(t *testing.T) {
	uids := make(map[string]bool)
	for _, d := range flatDashboards() {
		require.False(t, uids[d.UID], "duplicate dashboard uid %s", d.UID)
		uids[d.UID] = true
		want, ok := requiredPanels[d.UID]
		if !ok {
			require.Equal(t, "streamhouse-internals", d.UID)
			continue
		}
		d.Panels = slices.DeleteFunc(d.Panels, isHealthPanel)
		require.Len(t, d.Panels, len(want), d.UID)
		for i, w := range want {
			p := d.Panels[i]
			require.Equal(t, w.title, p.Title, d.UID)
			all := ""
			for _, q := range p.Targets {
				all += q.Expr + "\n"
			}
			for m := range strings.FieldsSeq(w.metrics) {
				require.Contains(t, all, m, "%s: %s", d.UID, p.Title)
			}
		}
	}
	require.Len(t, uids, len(requiredPanels)+1)
}

// Saved links and embedded panels contain the id of a panel.
func TestPanelIDsAreUniqueAndStable(t *testing.T) {
	lastReleased := map[string]struct {
		id    int
		title string
	}{
		"streamhouse-overview":  {7, "Average batch size"},
		"streamhouse-producer":  {10, "Transaction limits"},
		"streamhouse-consumer":  {12, "Dead letters"},
		"streamhouse-storage":   {16, "Mirror lag"},
		"streamhouse-cache":     {8, "Hedged requests"},
		"streamhouse-internals": {48, "Go: garbage collection"},
	}
	for _, d := range grafana.All() {
		titles := make(map[int]string)
		for _, top := range d.Panels {
			for _, p := range append([]grafana.Panel{top}, top.Panels...) {
				require.Positive(t, p.ID, p.Title)
				require.NotContains(t, titles, p.ID, "%s: %s has the id of another panel", d.UID, p.Title)
				titles[p.ID] = p.Title
			}
		}
		last := lastReleased[d.UID]
		require.Equal(t, last.title, titles[last.id], d.UID)
		for id := 1; id <= last.id; id++ {
			require.Contains(t, titles, id, "%s: a released panel was removed or renamed", d.UID)
		}
	}
}

// units lists the allowed Grafana units. Grafana silently displays an unknown unit as a suffix.
var units = []string{"recps", "Bps", "ops", "reqps", "cpm", "s", "bytes", "short", "percentunit"}

func TestPanelsFollowConventions(t *testing.T) {
	for _, d := range flatDashboards() {
		require.Equal(t, "10s", d.Refresh, d.UID)
		require.NotEmpty(t, d.Description, d.UID)
		for _, p := range d.Panels {
			name := d.UID + ": " + p.Title
			require.NotEmpty(t, p.Title, d.UID)
			require.Contains(t, []string{"timeseries", "gauge", "stat"}, p.Type, name)
			require.Regexp(t, `(?s)^[A-Z0-9].{15,}\.$`, p.Description, "the description of %s must be a full sentence", name)
			require.Contains(t, units, p.FieldConfig.Defaults.Unit, name)
			requireThresholds(t, name, p.FieldConfig.Defaults.Thresholds)
			require.Equal(t, grafana.Datasource{Type: "prometheus", UID: "${datasource}"}, p.Datasource, name)
			refs := make(map[string]bool)
			require.NotEmpty(t, p.Targets, name)
			for _, q := range p.Targets {
				require.False(t, refs[q.RefID], "%s: duplicate query id %s", name, q.RefID)
				refs[q.RefID] = true
				require.Equal(t, p.Datasource, q.Datasource, name)
				require.NotEmpty(t, q.LegendFormat, name)
				require.NotEqual(t, q.Instant, q.Range, name)
			}
		}
	}
}

func TestHealthComesFirstAndFeaturesAreCollapsed(t *testing.T) {
	const firstScreen = 16 // Grid units on a laptop's display.
	for _, d := range grafana.All() {
		health := healthTitles
		if d.UID != "streamhouse-overview" {
			health = health[:4]
		}
		for i, title := range health {
			p := d.Panels[i]
			require.Equal(t, title, p.Title, d.UID)
			require.LessOrEqual(t, p.GridPos.Y+p.GridPos.H, firstScreen, title)
			require.NotRegexp(t, `\$[a-z]`, p.Targets[0].Expr, "a selection could hide a fault in %s", title)
		}
		inRows := false
		for i, p := range d.Panels {
			requireValidPosition(t, p.Title, p.GridPos, d.Panels[:i])
			if inRows = inRows || p.Type == "row"; !inRows {
				require.NotRegexp(t, `streamhouse_(queue|transaction|mirror|schema|merge|compaction)`, p.Targets[0].Expr, p.Title)
				continue
			}
			require.True(t, p.Collapsed, p.Title)
			require.NotEmpty(t, p.Panels, p.Title)
			for j, child := range p.Panels {
				requireValidPosition(t, child.Title, child.GridPos, slices.Concat(d.Panels[:i+1], p.Panels[:j]))
			}
		}
	}
}

func requireThresholds(t *testing.T, name string, th grafana.Thresholds) {
	t.Helper()
	require.Equal(t, "absolute", th.Mode, name)
	require.GreaterOrEqual(t, len(th.Steps), 2, name)
	require.Nil(t, th.Steps[0].Value, name)
	for i, s := range th.Steps {
		require.NotEmpty(t, s.Color, name)
		if i > 0 {
			require.NotNil(t, s.Value, name)
			require.NotEqual(t, th.Steps[i-1].Color, s.Color, name)
		}
		if i > 1 {
			require.Greater(t, *s.Value, *th.Steps[i-1].Value, name)
		}
	}
}

func requireValidPosition(t *testing.T, name string, g grafana.GridPos, others []grafana.Panel) {
	t.Helper()
	require.Positive(t, g.W, name)
	require.Positive(t, g.H, name)
	require.GreaterOrEqual(t, g.X, 0, name)
	require.GreaterOrEqual(t, g.Y, 0, name)
	require.LessOrEqual(t, g.X+g.W, 24, "%s is wider than the grid", name)
	for _, o := range others {
		b := o.GridPos
		apart := g.X+g.W <= b.X || b.X+b.W <= g.X || g.Y+g.H <= b.Y || b.Y+b.H <= g.Y
		require.True(t, apart, "%s overlaps %s", name, o.Title)
	}
}

var usedVariable = regexp.MustCompile(`\$(?:\{(\w+)\}|(\w+))`)

func TestVariables(t *testing.T) {
	builtIn := []string{"__rate_interval", "__range", "__interval"}
	for _, d := range flatDashboards() {
		defined := make(map[string]bool)
		used := make(map[string]bool)
		use := func(where, text string) {
			for _, m := range usedVariable.FindAllStringSubmatch(text, -1) {
				name := m[1] + m[2]
				if slices.Contains(builtIn, name) {
					continue
				}
				require.True(t, defined[name], "%s uses $%s, which is not defined before it", where, name)
				used[name] = true
			}
		}
		require.Equal(t, "datasource", d.Templating.List[0].Name, d.UID)
		for _, v := range d.Templating.List {
			name := d.UID + ": $" + v.Name
			require.False(t, defined[v.Name], "%s is defined twice", name)
			require.NotEmpty(t, v.Label, name)
			require.NotEmpty(t, v.Description, name)
			if v.Type == "datasource" {
				require.Equal(t, "prometheus", v.Query, name)
				defined[v.Name] = true
				continue
			}
			require.Equal(t, "query", v.Type, name)
			require.True(t, v.Multi && v.IncludeAll, name)
			require.Equal(t, ".*", v.AllValue, "%s: All must also match series without the label", name)
			require.Equal(t, []string{"$__all"}, v.Current.Value, name)
			use(name, v.Datasource.UID)
			use(name, v.Query)
			defined[v.Name] = true
		}
		for _, p := range d.Panels {
			name := d.UID + ": " + p.Title
			use(name, p.Datasource.UID)
			for _, q := range p.Targets {
				use(name, q.Expr)
				use(name, q.LegendFormat)
				requireRegexMatch(t, name, q.Expr)
			}
		}
		for v := range defined {
			require.True(t, used[v], "%s: no panel uses $%s", d.UID, v)
		}
	}
}

// requireRegexMatch checks that every variable is matched with =~. With =, neither All nor multiple values would match.
func requireRegexMatch(t *testing.T, name, expr string) {
	t.Helper()
	for _, i := range usedVariable.FindAllStringIndex(expr, -1) {
		if before := expr[:i[0]]; strings.HasSuffix(before, `"`) {
			require.True(t, strings.HasSuffix(before, `=~"`), "%s: %s", name, expr)
		} else {
			require.True(t, strings.HasSuffix(before, "["), "%s: %s", name, expr)
		}
	}
}

// The provisioning files make Prometheus the default data source, and load the dashboards from a directory.
func TestProvisioning(t *testing.T) {
	read := func(path string, into any) {
		t.Helper()
		b, err := os.ReadFile(filepath.Join("..", "deploy", "grafana", "provisioning", path))
		require.NoError(t, err)
		dec := yaml.NewDecoder(bytes.NewReader(b))
		dec.KnownFields(true)
		require.NoError(t, dec.Decode(into), path)
	}
	var sources struct {
		APIVersion  int `yaml:"apiVersion"`
		Prune       bool
		Datasources []struct {
			Name, UID, Type, Access, URL string
			IsDefault                    bool `yaml:"isDefault"`
			Editable                     bool
			JSONData                     struct {
				TimeInterval string `yaml:"timeInterval"`
				HTTPMethod   string `yaml:"httpMethod"`
			} `yaml:"jsonData"`
		}
	}
	read("datasources/prometheus.yml", &sources)
	require.Equal(t, 1, sources.APIVersion)
	require.Len(t, sources.Datasources, 1)
	require.Equal(t, "prometheus", sources.Datasources[0].Type)
	require.True(t, sources.Datasources[0].IsDefault)
	require.NotEmpty(t, sources.Datasources[0].JSONData.TimeInterval, "$__rate_interval is derived from the time interval")

	var providers struct {
		APIVersion int `yaml:"apiVersion"`
		Providers  []struct {
			Name, Folder, FolderUID, Type string `yaml:",omitempty"`
			AllowUIUpdates                bool   `yaml:"allowUiUpdates"`
			DisableDeletion               bool   `yaml:"disableDeletion"`
			UpdateIntervalSeconds         int    `yaml:"updateIntervalSeconds"`
			Options                       struct{ Path string }
		}
	}
	read("dashboards/streamhouse.yml", &providers)
	require.Equal(t, 1, providers.APIVersion)
	require.Len(t, providers.Providers, 1)
	require.Equal(t, "file", providers.Providers[0].Type)
	require.NotEmpty(t, providers.Providers[0].Options.Path)
}
