package config

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// pathPrefixSyntax allows only characters that need no escaping in a URL, a cookie or HTML.
var pathPrefixSyntax = regexp.MustCompile(`^(/[a-zA-Z0-9_~-][a-zA-Z0-9._~-]*)*$`)

// rootPaths are the first segments of the paths that a node serves. A prefix would hide them.
var rootPaths = []string{
	"api", "ui", "metrics", "health", "live", "ready", "debug",
	"schemas", "subjects", "compatibility", "config", "mode", "contexts", "v1", "associations", "exporters", "dek-registry",
}

// pathPrefix returns a URL path without its final slash.
func pathPrefix(p *string) value {
	return &field[string]{p, "path", "", func(s string) (string, error) { return strings.TrimSuffix(s, "/"), nil }, func(s string) error {
		if !pathPrefixSyntax.MatchString(s) {
			return errors.New("must be a path such as /streamhouse, whose segments consist of letters, digits and the characters ._~-")
		}
		if first, _, _ := strings.Cut(strings.TrimPrefix(s, "/"), "/"); slices.Contains(rootPaths, first) {
			return fmt.Errorf("must not start with /%s, which the node serves itself", first)
		}
		return nil
	}}
}
