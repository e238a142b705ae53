package main

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/internal/units"
)

// releasedDir contains one directory, which is named after the commit of the latest release. It records the commands,
// flags and JSON output of that release.
const releasedDir = "testdata/released"

var addRelease = flag.String("add-release", "", "record the commands and JSON output of this checkout as those of the release with this commit")

// latestRelease returns the directory of the latest release.
func latestRelease(t *testing.T) string {
	t.Helper()
	releases, err := os.ReadDir(releasedDir)
	require.NoError(t, err)
	require.Len(t, releases, 1)
	return filepath.Join(releasedDir, releases[0].Name())
}

// recordRelease replaces the directory of the latest release with that of a new one, from this checkout.
func recordRelease(t *testing.T, dir string) {
	t.Helper()
	require.NoError(t, os.RemoveAll(latestRelease(t)))
	require.NoError(t, os.Mkdir(dir, 0o750))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "commands.txt"), []byte(strings.Join(commandLines(), "\n")+"\n"), 0o600))
	files, err := filepath.Glob("testdata/*.json")
	require.NoError(t, err)
	for _, file := range files {
		output, err := os.ReadFile(file)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(filepath.Join(dir, filepath.Base(file)), output, 0o600))
	}
}

// commandLines returns one line for each command and one for each flag, with its type and default. A flag that has a
// short name gets one line with the short name and one without.
func commandLines() []string {
	var lines []string
	for _, cmd := range everyCommand() {
		path := cmd.CommandPath()
		lines = append(lines, path)
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			shorts := []string{""}
			if f.Shorthand != "" {
				shorts = append(shorts, " -"+f.Shorthand)
			}
			for _, short := range shorts {
				lines = append(lines, fmt.Sprintf("%s --%s%s %s = %q", path, f.Name, short, f.Value.Type(), f.DefValue))
			}
		})
	}
	return lines
}

// normalizeDuration rewrites the default in the line of a duration flag, so that 168h and 7d compare equal.
func normalizeDuration(line string) string {
	const separator = " duration = "
	name, quoted, _ := strings.Cut(line, separator)
	d, err := units.ParseDuration(strings.Trim(quoted, `"`))
	if err != nil {
		return line
	}
	return name + separator + d.String()
}

// Scripts written for the latest release must keep working: every command and flag exists and has the same default.
func TestReleasedCommandsRemain(t *testing.T) {
	if *addRelease != "" {
		recordRelease(t, filepath.Join(releasedDir, *addRelease))
	}
	current := mapStrings(commandLines(), normalizeDuration)
	released, err := os.ReadFile(filepath.Join(latestRelease(t), "commands.txt"))
	require.NoError(t, err)
	lines := strings.Split(strings.TrimSpace(string(released)), "\n")
	require.Greater(t, len(lines), 100)
	for _, line := range lines {
		if !slices.Contains(current, normalizeDuration(line)) {
			t.Errorf("the release had this command or flag, and it is missing or has changed:\n%s", line)
		}
	}
}

// Every field in the -o json output of the latest release still exists and has the same type.
func TestReleasedJSONRemains(t *testing.T) {
	files, err := filepath.Glob(filepath.Join(latestRelease(t), "*.json"))
	require.NoError(t, err)
	require.NotEmpty(t, files)
	for _, file := range files {
		current := decodeAll(t, filepath.Join("testdata", filepath.Base(file)))
		for i, released := range decodeAll(t, file) {
			require.Less(t, i, len(current), file)
			require.Empty(t, missingFields("", released, current[i]), file)
		}
	}
}

// decodeAll returns the JSON values of a file.
func decodeAll(t *testing.T, file string) []any {
	t.Helper()
	b, err := os.ReadFile(file)
	require.NoError(t, err)
	var all []any
	for dec := json.NewDecoder(bytes.NewReader(b)); dec.More(); {
		var v any
		require.NoError(t, dec.Decode(&v))
		all = append(all, v)
	}
	return all
}

// missingFields returns the paths of the fields in released that are missing from current or have a different type
// there.
func missingFields(path string, released, current any) []string {
	switch released := released.(type) {
	case map[string]any:
		fields, ok := current.(map[string]any)
		if !ok {
			return []string{path}
		}
		var missing []string
		for name, v := range released {
			if _, ok := fields[name]; !ok {
				missing = append(missing, path+"."+name)
				continue
			}
			missing = append(missing, missingFields(path+"."+name, v, fields[name])...)
		}
		return missing
	case []any:
		list, ok := current.([]any)
		if !ok || len(list) < len(released) {
			return []string{path}
		}
		var missing []string
		for i, v := range released {
			missing = append(missing, missingFields(fmt.Sprintf("%s[%d]", path, i), v, list[i])...)
		}
		return missing
	default:
		if fmt.Sprintf("%T", released) != fmt.Sprintf("%T", current) {
			return []string{path}
		}
		return nil
	}
}
