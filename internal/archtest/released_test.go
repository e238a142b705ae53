package archtest

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"
)

// releasedDir has one directory, which is named after the commit of the latest release.
const releasedDir = "testdata/released"

var addRelease = flag.String("add-release", "", "record this checkout's log fields and chart values as the release with this commit")

// releasedFiles returns the file with this name of each release, by its path. With -add-release, it first records the
// current content.
func releasedFiles(t *testing.T, name, current string) map[string]string {
	t.Helper()
	if *addRelease != "" {
		path := filepath.Join(releasedDir, *addRelease, name)
		require.NoFileExists(t, path, "the record of a release must never change")
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o750))
		require.NoError(t, os.WriteFile(path, []byte(current), 0o600))
	}
	paths, err := filepath.Glob(filepath.Join(releasedDir, "*", name))
	require.NoError(t, err)
	require.NotEmpty(t, paths)
	files := make(map[string]string)
	for _, path := range paths {
		content, err := os.ReadFile(path)
		require.NoError(t, err)
		files[path] = string(content)
	}
	return files
}

// The queries and the index mappings that were written for the log of a release keep working.
func TestReleasedLogFieldsRemain(t *testing.T) {
	log := findLog(t)
	for path, released := range releasedFiles(t, "log-fields.txt", log.record()) {
		// The only message with this field warned of a store that ignores sse, which is an error now.
		require.Equal(t, []string{`the field "answer" was a string`}, log.changesSince(released), path)
	}
}

func TestChangedLogFieldsAreFound(t *testing.T) {
	before := nodeLog{
		fields:   logFields{"kept": {"number": nil}, "moved": {"string": nil}, "removed": {"string": nil}, "retyped": {"number": nil}},
		messages: map[string][]string{"same": {"kept", "moved"}, "reworded": {"kept"}},
	}
	now := nodeLog{
		fields:   logFields{"kept": {"number": nil}, "moved": {"string": nil}, "new": {"string": nil}, "retyped": {"string": nil}},
		messages: map[string][]string{"same": {"kept", "new"}, "other": {"kept", "moved"}},
	}
	require.Equal(t, []string{
		`the field "removed" was a string`, `the field "retyped" was a number`, `the message "same" had the field "moved"`,
	}, now.changesSince(before.record()))
}

// record returns a line for each field with its type, and for each message with its keys.
func (l *nodeLog) record() string {
	var lines []string
	for key, types := range l.fields {
		for jsonType := range types {
			lines = append(lines, fmt.Sprintf("field\t%s\t%s\n", key, jsonType))
		}
	}
	for message, keys := range l.messages {
		if len(keys) > 0 {
			lines = append(lines, fmt.Sprintf("message\t%s\t%s\n", message, strings.Join(slices.Compact(slices.Sorted(slices.Values(keys))), "\t")))
		}
	}
	slices.Sort(lines)
	return strings.Join(lines, "")
}

// changesSince describes what the log has lost since a record. A message may be reworded or removed.
func (l *nodeLog) changesSince(record string) []string {
	var changes []string
	for line := range strings.Lines(record) {
		columns := strings.Split(strings.TrimSuffix(line, "\n"), "\t")
		kind, name, rest := columns[0], columns[1], columns[2:]
		if kind == "field" {
			if _, ok := l.fields[name][rest[0]]; !ok {
				changes = append(changes, fmt.Sprintf("the field %q was a %s", name, rest[0]))
			}
			continue
		}
		keys, exists := l.messages[name]
		for _, key := range rest {
			if exists && !slices.Contains(keys, key) {
				changes = append(changes, fmt.Sprintf("the message %q had the field %q", name, key))
			}
		}
	}
	return changes
}

// A values file that was written for the chart of a release is still valid, and has the same defaults.
func TestReleasedChartValuesRemain(t *testing.T) {
	chart := repositoryFiles(t, "deploy/chart/values.*")
	for name, changes := range map[string]func(path string, before, now any) []string{
		"values.yaml": changedDefaults, "values.schema.json": stricterRules,
	} {
		current := chart["deploy/chart/"+name]
		for path, released := range releasedFiles(t, name, current) {
			require.Empty(t, changes("", parseYAML(t, released), parseYAML(t, current)), path)
		}
	}
}

func TestChangedChartValuesAreFound(t *testing.T) {
	require.Equal(t, []string{".a.changed", ".a.removed"}, changedDefaults("",
		parseYAML(t, `{a: {kept: 1, changed: 1, removed: ""}, resources: {cpu: 1}}`),
		parseYAML(t, `{a: {kept: 1, changed: "1", new: 1}, resources: {cpu: 2}}`)))

	require.Equal(t, []string{".bounded: minimum", ".narrowed: enum", ".removed", ".retyped: type", ": required"}, stricterRules("",
		parseYAML(t, `properties: {bounded: {}, narrowed: {enum: [a, b]}, removed: {}, retyped: {type: string}, widened: {enum: [a], minLength: 1}}`),
		parseYAML(t, `{required: [new], properties: {bounded: {minimum: 1}, narrowed: {enum: [a]}, new: {type: string},
			retyped: {type: integer}, widened: {enum: [a, b], description: c}}}`)))
}

// parseYAML also parses JSON.
func parseYAML(t *testing.T, text string) any {
	t.Helper()
	var v map[string]any
	require.NoError(t, yaml.Unmarshal([]byte(text), &v))
	require.NotEmpty(t, v)
	return v
}

// changedDefaults returns the paths of the values that are missing or different now. The resources follow the needs of
// the version.
func changedDefaults(path string, before, now any) []string {
	old, wasMap := before.(map[string]any)
	current, isMap := now.(map[string]any)
	if !wasMap || !isMap {
		if reflect.DeepEqual(before, now) {
			return nil
		}
		return []string{path}
	}
	if path == ".resources" {
		return nil
	}
	var changed []string
	for _, name := range slices.Sorted(maps.Keys(old)) {
		changed = append(changed, changedDefaults(path+"."+name, old[name], current[name])...)
	}
	return changed
}

// stricterRules returns the places in which a JSON schema may reject what it accepted before. Any changed keyword
// counts, unless it is known to be harmless.
func stricterRules(path string, before, now any) []string {
	old, _ := before.(map[string]any)
	current, ok := now.(map[string]any)
	if !ok {
		return []string{path}
	}
	var stricter []string
	oldProperties, _ := old["properties"].(map[string]any)
	properties, _ := current["properties"].(map[string]any)
	for _, name := range slices.Sorted(maps.Keys(oldProperties)) {
		stricter = append(stricter, stricterRules(path+"."+name, oldProperties[name], properties[name])...)
	}
	for _, keyword := range slices.Sorted(maps.Keys(current)) {
		was, is := old[keyword], current[keyword]
		switch {
		case keyword == "properties", keyword == "description", reflect.DeepEqual(was, is):
		case keyword == "enum" && was != nil && isSubset(was, is), keyword == "required" && isSubset(is, was):
		case keyword == "items" && was != nil:
			stricter = append(stricter, stricterRules(path+"[]", was, is)...)
		default:
			stricter = append(stricter, path+": "+keyword)
		}
	}
	return stricter
}

func isSubset(part, whole any) bool {
	elements, _ := part.([]any)
	all, _ := whole.([]any)
	return !slices.ContainsFunc(elements, func(e any) bool { return !slices.Contains(all, e) })
}
