package config

import (
	"strconv"
	"strings"

	"github.com/streamhouse/streamhouse/internal/units"
	"github.com/streamhouse/streamhouse/storage/object"
)

// SourcedValue is the value of a setting together with its source.
type SourcedValue struct {
	Name, Value string
	// From is a flag, an environment variable, or a line in a file. It is empty for a default.
	From string
}

// Effective returns the value of every setting of a loaded configuration, in table order.
func (c *Config) Effective() []SourcedValue {
	found := make(map[string]SourcedValue, len(c.given))
	for _, g := range c.given {
		found[g.Name] = g
	}
	derived := map[string]string{
		"node-id": c.NodeID, "object-store": object.Redact(c.ObjectStore), "tls-mode": c.TLS.Mode, "tls-node-name": c.TLS.NodeName,
		"shards": strconv.Itoa(c.Shards), "bootstrap-expect": strconv.Itoa(c.BootstrapExpect), "initial-security": c.InitialSecurity,
		"max-connections": strconv.Itoa(c.MaxConnections), "max-connections-per-host": strconv.Itoa(c.MaxConnectionsPerHost),
		"undelete-window": units.FormatDuration(c.UndeleteWindow),
	}
	var out []SourcedValue
	for _, s := range c.settings() {
		g, ok := found[s.name]
		if !ok {
			g = SourcedValue{Name: s.name, Value: s.def}
		}
		if v, ok := derived[s.name]; ok {
			g.Value = v
		}
		out = append(out, g)
	}
	return out
}

// GivenText formats the explicitly set settings for the log.
func (c *Config) GivenText() string {
	parts := make([]string, 0, len(c.given))
	for _, g := range c.given {
		if g.Name == "object-store" {
			g.Value = object.Redact(g.Value)
		}
		parts = append(parts, g.Name+"="+g.Value)
	}
	return strings.Join(parts, " ")
}
