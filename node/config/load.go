package config

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/streamhouse/streamhouse/cluster/bootstrap"
	"github.com/streamhouse/streamhouse/internal/decodecost"
	"github.com/streamhouse/streamhouse/internal/spelling"
	"github.com/streamhouse/streamhouse/internal/units"
)

// Setting describes one setting for help and documentation.
type Setting struct {
	// Name is the YAML key, and the name of the flag without its dashes.
	Name string
	// Env lists the environment variables, highest precedence first.
	Env []string
	// Kind is a one-word name for the type of the value.
	Kind string
	// Bounds describes the allowed values. It may be empty.
	Bounds string
	// Default is the default value. It is empty if Help describes the default.
	Default string
	// Help is a one-line description.
	Help string
}

const envPrefix = "STREAMHOUSE_"

// plainEnv lists the variables that are also accepted without the prefix.
var plainEnv = map[string]string{"log-format": "LOG_FORMAT", "log-level": "LOG_LEVEL"}

// otherEnv lists the variables that have the prefix but are not node settings.
var otherEnv = []string{
	envPrefix + "ADDR", envPrefix + "CLUSTER_ID", envPrefix + "CONFIG", envPrefix + "TLS_CA", envPrefix + "TLS_CERT", envPrefix + "TLS_KEY",
	envPrefix + "TOKEN", envPrefix + "TOKEN_FILE", envPrefix + "PROFILE", envPrefix + "PROFILES_FILE", envPrefix + "ALLOW_PLAINTEXT",
	envPrefix + "DEV_HOST", envPrefix + "DEV_DATA_DIR",
}

// kubernetesEnv matches the variables that Kubernetes sets for a service whose name starts with streamhouse.
var kubernetesEnv = regexp.MustCompile(`^STREAMHOUSE_(.+_)?(SERVICE_HOST|SERVICE_PORT(_.+)?|PORT(_[0-9]+_(TCP|UDP)(_(PROTO|PORT|ADDR))?)?)$`)

func envNames(name string) []string {
	names := []string{envPrefix + strings.ToUpper(strings.ReplaceAll(name, "-", "_"))}
	if plain, ok := plainEnv[name]; ok {
		names = append(names, plain)
	}
	return names
}

// Settings describes all settings in the order of the table.
func Settings() []Setting {
	var (
		c   Config
		out []Setting
	)
	for _, s := range c.settings() {
		out = append(out, Setting{
			Name: s.name, Env: envNames(s.name), Kind: s.value.kind(),
			Bounds: s.value.bounds(), Default: s.def, Help: s.help,
		})
	}
	return out
}

// Sources holds the sources of settings, highest precedence first.
type Sources struct {
	// Flags holds the flags that were set, keyed by name without dashes.
	Flags map[string]string
	// Environ is the environment, as os.Environ returns it.
	Environ []string
	// File is the path of a YAML file. If it is empty, STREAMHOUSE_CONFIG is used, if set.
	File string
}

// Load reads all settings. Flags override the environment, which overrides the YAML file. Load then computes the
// defaults that depend on other settings or on the host, and validates the result. Every error is an *Error, except for
// a failure to open the file.
func Load(src Sources) (Config, error) {
	c := defaults()
	env, err := environment(src.Environ)
	if err != nil {
		return Config{}, err
	}
	if src.File == "" {
		src.File = env[envPrefix+"CONFIG"]
	}
	file, err := readFile(src.File)
	if err != nil {
		return Config{}, err
	}
	hint := func(name string) string {
		if _, _, overridden := lookup(name, src.Flags, env, nil, ""); overridden {
			return ""
		}
		return lineHint(src.File, file[name].line)
	}
	for _, s := range c.settings() {
		value, from, ok := lookup(s.name, src.Flags, env, file, src.File)
		if !ok {
			continue
		}
		if err := s.value.set(value); err != nil {
			return Config{}, &Error{Setting: from, Problem: err.Error() + hint(s.name)}
		}
		c.given = append(c.given, SourcedValue{Name: s.name, Value: value, From: from})
	}
	if c.DataDir, err = expandDataDir(c.DataDir); err != nil {
		return Config{}, invalid("data-dir", "%v", err)
	}
	if err := c.complete(src, env, file); err != nil {
		return Config{}, err
	}
	if err := c.Validate(); err != nil {
		if e, ok := errors.AsType[*Error](err); ok {
			e.Problem += hint(strings.TrimPrefix(e.Setting, "--"))
		}
		return Config{}, err
	}
	return c, nil
}

// lookup returns the highest-precedence value of a setting, and describes its source.
func lookup(name string, flags, env map[string]string, file map[string]fileValue, path string) (value, from string, ok bool) {
	if v, found := flags[name]; found {
		return v, "--" + name, true
	}
	for _, e := range envNames(name) {
		if v, found := env[e]; found {
			return v, e, true
		}
	}
	if v, found := file[name]; found {
		return v.text, fmt.Sprintf("%s:%d: %s", path, v.line, name), true
	}
	return "", "", false
}

func defaults() Config {
	var c Config
	for _, s := range c.settings() {
		if s.def == "" {
			continue
		}
		if err := s.value.set(s.def); err != nil {
			panic(fmt.Sprintf("default of %s: %v", s.name, err)) // a test verifies that all defaults parse
		}
	}
	return c
}

// complete fills in settings without a fixed default.
func (c *Config) complete(src Sources, env map[string]string, file map[string]fileValue) error {
	c.completeTLS()
	c.completeAccess()
	if c.NodeID == "" { // prefer the stored id, because a recreated container has a new host name
		c.NodeID = bootstrap.StoredNodeID(c.DataDir)
	}
	if c.NodeID == "" {
		host, err := os.Hostname()
		if err != nil {
			return invalid("node-id", "is required because the host name is unavailable: %v", err)
		}
		c.NodeID = nodeIDFromHost(host)
	}
	if _, _, given := lookup("bootstrap-expect", src.Flags, env, file, ""); !given && len(c.Join) == 0 {
		c.BootstrapExpect = 1
	}
	if _, _, given := lookup("undelete-window", src.Flags, env, file, ""); !given { // so that it delays no deadline of a deletion
		c.UndeleteWindow = min(defaultUndeleteWindow, c.PurgeWithin)
	}
	if c.LowMemory {
		if err := c.applyLowMemory(); err != nil {
			return err
		}
	}
	if c.Shards == 0 {
		c.Shards, c.AutoShards = max(6, 2*c.BootstrapExpect), true
	}
	if c.ObjectStore != "" {
		return nil
	}
	if c.BootstrapExpect > 1 || len(c.Join) > 0 {
		return invalid("object-store", "is required for a cluster of more than one node; specify an s3://, gs://, azblob:// or file:// URL that all nodes can reach")
	}
	dir, err := filepath.Abs(filepath.Join(c.DataDir, "objects"))
	if err != nil {
		return invalid("data-dir", "%v", err)
	}
	c.ObjectStore = (&url.URL{Scheme: "file", Path: dir}).String()
	return nil
}

// expandDataDir is like expandHome, but keeps the literal path if only that holds a node. The first release did not expand
// it, and an upgraded node must find its data instead of bootstrapping an empty cluster.
func expandDataDir(dir string) (string, error) {
	expanded, err := expandHome(dir)
	top, _, _ := strings.Cut(dir, "/")
	if _, statErr := os.Lstat(top); statErr != nil { // An unreadable working directory is no sign of a node.
		return expanded, err
	}
	if bootstrap.HoldsNode(dir) && (err != nil || !bootstrap.HoldsNode(expanded)) {
		return dir, nil //nolint:nilerr // The literal path needs no home directory.
	}
	return expanded, err
}

// expandHome expands a leading ~ to the home directory, because no shell does so for quoted arguments or config files.
func expandHome(dir string) (string, error) {
	rest, ok := strings.CutPrefix(dir, "~")
	switch {
	case !ok:
		return dir, nil
	case rest != "" && rest[0] != '/':
		if _, err := os.Stat(dir); err == nil { // The first release took such a name literally, and created the directory.
			return dir, nil
		}
		return "", fmt.Errorf("%q: ~ can only refer to the current user's home directory", dir)
	}
	home, err := os.UserHomeDir()
	return filepath.Join(home, rest), err
}

var notInNodeID = regexp.MustCompile(`[^a-zA-Z0-9._-]+`)

func nodeIDFromHost(host string) string {
	id := strings.Trim(notInNodeID.ReplaceAllString(host, "-"), "-")
	if len(id) > 64 {
		id = id[:64]
	}
	if id == "" {
		return "node"
	}
	return id
}

// environment returns the variables that are settings. An empty variable is treated as unset.
func environment(environ []string) (map[string]string, error) {
	known := slices.Clone(otherEnv)
	for _, s := range (&Config{}).settings() {
		known = append(known, envNames(s.name)...)
	}
	env := make(map[string]string)
	for _, kv := range environ {
		k, v, _ := strings.Cut(kv, "=")
		switch {
		case slices.Contains(known, k):
			if v != "" {
				env[k] = v
			}
		case strings.HasPrefix(k, envPrefix) && !kubernetesEnv.MatchString(k):
			return nil, &Error{Setting: k, Problem: "is not a known setting; correct the name or unset it" + suggestName(k, known)}
		}
	}
	return env, nil
}

type fileValue struct {
	text string
	line int
}

// maxFileBytes limits the configuration file.
const maxFileBytes = 4 << 20

// readFile reads a YAML file that contains one mapping from setting names to scalars or lists of scalars.
func readFile(path string) (map[string]fileValue, error) {
	if path == "" {
		return nil, nil
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("--config: %w", err)
	}
	defer func() { _ = f.Close() }()
	text, err := io.ReadAll(io.LimitReader(f, maxFileBytes+1))
	if err != nil {
		return nil, fileError(path, err)
	}
	if len(text) > maxFileBytes {
		return nil, &Error{Setting: path, Problem: "is larger than the limit of " + units.FormatSize(maxFileBytes)}
	}
	if err := decodecost.Check("the file", len(text), decodecost.YAML(text)); err != nil {
		return nil, &Error{Setting: path, Problem: err.Error()}
	}

	var doc yaml.Node
	dec := yaml.NewDecoder(bytes.NewReader(text))
	if err := dec.Decode(&doc); errors.Is(err, io.EOF) {
		return nil, nil
	} else if err != nil {
		return nil, fileError(path, err)
	}
	if err := dec.Decode(new(yaml.Node)); err == nil {
		return nil, &Error{Setting: path, Problem: "has more than one YAML document"}
	} else if !errors.Is(err, io.EOF) {
		return nil, fileError(path, err)
	}
	return readMapping(path, doc.Content[0])
}

func readMapping(path string, root *yaml.Node) (map[string]fileValue, error) {
	errorAt := func(n *yaml.Node, format string, args ...any) error {
		return &Error{Setting: fmt.Sprintf("%s:%d", path, n.Line), Problem: fmt.Sprintf(format, args...) + lineHint(path, n.Line)}
	}
	if root.Kind == yaml.ScalarNode && root.Tag == "!!null" {
		return nil, nil
	}
	if root.Kind != yaml.MappingNode {
		return nil, errorAt(root, "must be a mapping of settings, such as node-id: n1")
	}
	var known []string
	for _, s := range (&Config{}).settings() {
		known = append(known, s.name)
	}
	out := make(map[string]fileValue)
	for i := 0; i+1 < len(root.Content); i += 2 {
		k, v := root.Content[i], root.Content[i+1]
		if !slices.Contains(known, k.Value) {
			return nil, errorAt(k, "%s is not a known setting; correct the name or remove it%s", k.Value, suggestName(k.Value, known))
		}
		if _, duplicate := out[k.Value]; duplicate {
			return nil, errorAt(k, "%s is set twice", k.Value)
		}
		s, err := scalarText(v)
		if err != nil {
			return nil, errorAt(v, "%s: %s", k.Value, err)
		}
		out[k.Value] = fileValue{s, v.Line}
	}
	return out, nil
}

func scalarText(v *yaml.Node) (string, error) {
	switch {
	case v.Kind == yaml.AliasNode:
		return scalarText(v.Alias)
	case v.Kind == yaml.ScalarNode && v.Tag != "!!null":
		return v.Value, nil
	case v.Kind == yaml.SequenceNode:
		parts := make([]string, 0, len(v.Content))
		for _, e := range v.Content {
			if e.Kind != yaml.ScalarNode {
				return "", errors.New("must be a list of plain values")
			}
			parts = append(parts, e.Value)
		}
		return strings.Join(parts, ","), nil
	}
	return "", errors.New("must be a plain value")
}

// suggestName suggests the most similar known name, or returns "" if none is close.
func suggestName(got string, known []string) string {
	best, distance := "", 4
	for _, k := range known {
		if d := spelling.Distance(got, k); d < distance {
			best, distance = k, d
		}
	}
	if best == "" {
		return ""
	}
	return " (did you mean " + best + "?)"
}
