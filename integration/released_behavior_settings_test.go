package integration_test

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/node/config"
)

// settingHelp matches the name, the kind and the limits or choices of a setting in the help of the server command.
var settingHelp = regexp.MustCompile(`(?m)^ +--([a-z-]+)(?: (\S+))?  .*?(?:\[([^\]]+)\])?(?: \(default [^)]+\))?$`)

// settingSpellings lists values by the kind of a setting. A boolean has no kind.
var settingSpellings = map[string][]string{
	"":              {"true", "false", "1", "F", "TRUE"},
	"number":        {"1", "+2", "03"},
	"price":         {".5", "1e-2"},
	"size":          {"33554432", "32MiB", "+32MiB", "32mib", "32 MiB", "33MB", "32M", "0.03GiB"},
	"duration":      {"1s", "1.5s", "1000ms", "0h0m1s", " 1s"},
	"name":          {"A.b_c-9", strings.Repeat("n", 64)},
	"host":          {"localhost", "127.0.0.1", "::1"},
	"host,...":      {"localhost", " localhost , LOCALHOST,"},
	"host:port":     {"localhost:1", "[::1]:65535", "127.0.0.1:0"},
	"host:port,...": {"127.0.0.1:1", " localhost:1 , [::1]:2,"},
	"regexp":        {"", "a|b.*", "(?i)a"},
}

// observeSettings tries the limits and the choices that a release's help names, and several spellings of each kind of
// value. A process for each value would be slow, so this version's parser runs in the test, and the release
// gets only the values that this parser rejects.
func observeSettings(t *testing.T, v *version) comparison {
	t.Helper()
	before, now := make(behavior), make(behavior)
	dir := t.TempDir()
	settings := settingHelp.FindAllStringSubmatch(string(run(t, nil, v.program, "server", "--help")), -1)
	require.Greater(t, len(settings), 20)
	tried := make(map[string]bool)
	for _, match := range settings {
		name, kind, limits := match[1], match[2], match[3]
		if name == "check" || name == "config" {
			continue
		}
		values := settingSpellings[kind]
		if limits != "" {
			if tried[kind] { // The settings with limits share one parser for each kind.
				values = nil
			}
			values, tried[kind] = slices.Concat(values, regexp.MustCompile(` to |, `).Split(limits, -1)), true
		}
		for _, value := range values {
			flags := map[string]string{"data-dir": dir, "object-store": "file://" + dir, name: value}
			input := configInput(name, value)
			if _, err := config.Load(config.Sources{Flags: flags}); err == nil {
				before[input], now[input] = true, true
				continue
			}
			if v.acceptsSettings(t, flags) {
				before[input] = true
			}
		}
	}
	require.Contains(t, now, configInput("upload-bytes", "4GiB"))
	require.True(t, v.acceptsSettings(t, map[string]string{"data-dir": dir, "object-store": "file://" + dir}), "all inputs have these flags")
	return comparison{before, now}
}

// acceptsSettings reports whether the version's server accepts some flags. It starts no listener.
func (v *version) acceptsSettings(t *testing.T, flags map[string]string) bool {
	t.Helper()
	args := []string{"server"}
	for name, value := range flags {
		args = append(args, "--"+name+"="+value)
	}
	_, code := runProgram(t, "", v.program, append(args, "--check")...)
	return code == 0
}
