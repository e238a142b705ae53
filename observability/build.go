package observability

import (
	"cmp"
	"regexp"
	"runtime"
	"runtime/debug"
	"strings"
)

// nextRelease is the release that an untagged build precedes. tools/version.sh reads this line.
const nextRelease = "v0.7.0"

// BuildInfo describes this binary.
type BuildInfo struct {
	Version   string
	Revision  string
	Modified  bool
	GoVersion string
}

// version and revision are set with -ldflags "-X …" for a release and for the container image.
var version, revision string

// pseudoVersion matches the commit's time and hash in the version that Go gives to an untagged commit.
var pseudoVersion = regexp.MustCompile(`[-.](\d{14})-([0-9a-f]{12})$`)

// Build returns the build information that the Go toolchain embedded in the binary.
func Build() BuildInfo {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		info = &debug.BuildInfo{}
	}
	return describeBuild(version, revision, info)
}

// describeBuild prefers the version and the revision that the linker has set to those that Go has found.
func describeBuild(version, revision string, info *debug.BuildInfo) BuildInfo {
	settings := make(map[string]string)
	for _, s := range info.Settings {
		settings[s.Key] = s.Value
	}
	revision = cmp.Or(revision, settings["vcs.revision"])
	modified := settings["vcs.modified"] == "true"

	found := strings.TrimSuffix(info.Main.Version, "+dirty")
	if match := pseudoVersion.FindStringSubmatch(found); match != nil {
		revision = cmp.Or(revision, match[2]) // go install records no other revision.
		found = prerelease(match[1], revision)
	} else if found == "" || found == "(devel)" {
		found = prerelease("", revision)
	}
	if modified {
		found += "-dirty"
	}
	return BuildInfo{Version: cmp.Or(version, found), Revision: cmp.Or(revision, "unknown"), Modified: modified, GoVersion: runtime.Version()}
}

// prerelease returns the version of an untagged build, without the parts that are unknown. The time follows a word,
// because rpm would sort a number after the "rc" of a release candidate.
func prerelease(commitTime, revision string) string {
	v := nextRelease + "-dev"
	if commitTime != "" {
		v += "." + commitTime
	}
	if revision != "" {
		v += ".g" + revision[:min(len(revision), 7)]
	}
	return v
}
