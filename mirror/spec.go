package mirror

import (
	"cmp"
	"encoding/json"
	"maps"
	"regexp"
	"regexp/syntax"
	"slices"
	"strings"
	"time"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/events"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/internal/units"
	"github.com/streamhouse/streamhouse/mirror/source"
)

// The default and the limits of the time for which records are collected before an upload.
const (
	defaultInterval = 2 * time.Second
	minInterval     = 100 * time.Millisecond
	maxInterval     = 5 * time.Minute
)

// parseSpec fills in the defaults, and makes the checks that the metadata does not. It accepts a list of addresses as
// Kafka's bootstrap.servers has it. current is the spec that in replaces, or nil. Its patterns stay valid, even if an
// earlier release has accepted them without today's limits.
func parseSpec(in *streamhousev1.MirrorSpec, current *metav1.MirrorSpec) (*metav1.MirrorSpec, error) {
	intervalMs, err := durationField("interval_ms", in.GetIntervalMs(), defaultInterval, minInterval, maxInterval)
	if err != nil {
		return nil, err
	}
	spec := &metav1.MirrorSpec{
		Source: slices.DeleteFunc(fsm.SplitConfigList(strings.Join(in.GetSource(), ",")), func(addr string) bool { return addr == "" }),
		Secret: in.GetSecret(), Topics: in.GetTopics(), Groups: in.GetGroups(), Acls: in.GetAcls(), ClusterAcls: in.GetClusterAcls(),
		Registry: strings.TrimSpace(in.GetRegistry()), Keep: in.GetKeep(), IntervalMs: intervalMs, MaxBytesPerSecond: in.GetMaxBytesPerSecond(),
		ExcludeTopics: in.GetExcludeTopics(), ExcludeGroups: in.GetExcludeGroups(), MapCommonNames: in.GetMapCommonNames(),
		AllowTakeover: in.GetAllowTakeover(),
	}
	spec.Principals, err = parsePrincipals(in.GetPrincipals())
	changed := func(patterns func(*metav1.MirrorSpec) []string) []string {
		if slices.Equal(patterns(spec), patterns(current)) {
			return nil
		}
		return patterns(spec)
	}
	return spec, cmp.Or(source.ValidateSpec(spec), err,
		checkPatterns("topics", changed((*metav1.MirrorSpec).GetTopics)),
		checkPatterns("groups", changed((*metav1.MirrorSpec).GetGroups)),
		fsm.CheckPatterns("exclude_topics", changed((*metav1.MirrorSpec).GetExcludeTopics)),
		fsm.CheckPatterns("exclude_groups", changed((*metav1.MirrorSpec).GetExcludeGroups)),
		fsm.CheckPatterns("allow_takeover", changed((*metav1.MirrorSpec).GetAllowTakeover)))
}

// parsePrincipals accepts the type "User:" on both sides of a mapping, and on neither.
func parsePrincipals(in map[string]string) (map[string]string, error) {
	const userType = "User:"
	out := make(map[string]string, len(in))
	for _, given := range slices.Sorted(maps.Keys(in)) {
		principal, user := given, strings.TrimPrefix(in[given], userType)
		if beforeValue, _, _ := strings.Cut(given, "="); !strings.Contains(beforeValue, ":") {
			principal = userType + given
		}
		switch err := access.ValidateUser(user); {
		case principal == userType, principal == userType+access.Wildcard:
			return nil, reason.Invalid("principals", "got %q; must name a single principal", given)
		case err != nil:
			return nil, reason.Invalid("principals", "%.128q is mapped to an invalid %v", given, err)
		case cmp.Or(out[principal], user) != user:
			return nil, reason.Invalid("principals", "%.128q is mapped to two users", principal)
		}
		out[principal] = user
	}
	return out, nil
}

var lookaround = regexp.MustCompile(`\(\?<?[!=]`)

// checkPatterns compiles nothing, because the audit log also describes the spec of a request that is denied. It
// explains the rejection of a pattern that excludes names in the way of Java, which RE2 lacks.
func checkPatterns(field string, patterns []string) error {
	if err := fsm.CheckPatterns(field, patterns); err != nil {
		return err
	}
	for _, pattern := range patterns {
		if _, err := syntax.Parse(pattern, syntax.Perl); err != nil && lookaround.MatchString(pattern) {
			return reason.Invalid(field, "%.128q has a lookahead or a lookbehind, which is not supported; leave names out with --exclude-%s", pattern, field)
		}
	}
	return nil
}

// durationField checks a field in milliseconds, for which 0 selects the default.
func durationField(field string, ms int64, byDefault, lowest, highest time.Duration) (int64, error) {
	if ms = cmp.Or(ms, byDefault.Milliseconds()); ms < lowest.Milliseconds() || ms > highest.Milliseconds() {
		return 0, reason.Invalid(field, "got %dms; must be between %s and %s", ms, units.FormatDuration(lowest), units.FormatDuration(highest))
	}
	return ms, nil
}

func publicSpec(in *metav1.MirrorSpec) *streamhousev1.MirrorSpec {
	return &streamhousev1.MirrorSpec{
		Source: in.GetSource(), Secret: in.GetSecret(), Topics: in.GetTopics(), Groups: in.GetGroups(), Acls: in.GetAcls(),
		ClusterAcls: in.GetClusterAcls(), Registry: in.GetRegistry(), Keep: in.GetKeep(), IntervalMs: in.GetIntervalMs(),
		MaxBytesPerSecond: in.GetMaxBytesPerSecond(), ExcludeTopics: in.GetExcludeTopics(), ExcludeGroups: in.GetExcludeGroups(),
		MapCommonNames: in.GetMapCommonNames(), Principals: in.GetPrincipals(), AllowTakeover: in.GetAllowTakeover(),
	}
}

// DescribeSpec returns a spec as text for a log. It quotes nothing of a malformed spec, which may contain a password.
func DescribeSpec(in *streamhousev1.MirrorSpec) string {
	spec, err := parseSpec(in, nil)
	if err != nil {
		return "a malformed spec"
	}
	return events.Join(
		events.List("source", spec.GetSource()), events.List("topics", spec.GetTopics()), events.List("groups", spec.GetGroups()),
		events.List("exclude_topics", spec.GetExcludeTopics()), events.List("exclude_groups", spec.GetExcludeGroups()),
		events.List("allow_takeover", spec.GetAllowTakeover()), events.Configs("principals", spec.GetPrincipals()),
		events.If(spec.GetSecret() != "", "secret "+events.Word(spec.GetSecret())),
		events.If(spec.GetRegistry() != "", "registry "+events.Word(spec.GetRegistry())),
		events.If(spec.GetAcls(), "acls=true"), events.If(spec.GetClusterAcls(), "cluster_acls=true"),
		events.If(spec.GetKeep(), "keep=true"), events.If(spec.GetMapCommonNames(), "map_common_names=true"))
}

// DescribeAlteration is like DescribeSpec, for the fields that a request changes.
func DescribeAlteration(r *streamhousev1.AlterMirrorRequest) string {
	text := events.Join(events.If(r.GetDeleteTopics(), "delete_topics=true"), events.If(r.GetAcceptRemovals(), "accept_removals=true"))
	spec, err := mergeSpec(&metav1.MirrorSpec{Source: []string{"unchanged:1"}}, r)
	if err != nil {
		return events.Join(text, "a malformed spec")
	}
	data, _ := json.Marshal(spec) // a spec has only strings, numbers and booleans
	var values map[string]json.RawMessage
	_ = json.Unmarshal(data, &values) // it was just encoded
	parts := []string{text}
	for _, field := range slices.Compact(slices.Sorted(slices.Values(r.GetFields()))) {
		parts = append(parts, field+"="+cmp.Or(string(values[field]), "unset"))
	}
	return events.Join(parts...)
}
