package profile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/streamhouse/streamhouse/internal/decodecost"
	"github.com/streamhouse/streamhouse/internal/spelling"
)

// The keys at the top of the file.
const (
	currentKey  = "current"
	profilesKey = "profiles"
)

// parse returns the file with the given text. Its errors quote no values, because they may be secret.
func parse(path string, text []byte) (*File, error) {
	f := &File{Path: path, profiles: make(map[string]Profile)}
	if !bytes.HasPrefix(text, []byte("\xff\xfe")) && !bytes.HasPrefix(text, []byte("\xfe\xff")) { // The decoder handles UTF-16.
		// The decoder would add a blank line to each comment that ends with CRLF.
		text = bytes.ReplaceAll(bytes.TrimPrefix(text, []byte("\uFEFF")), []byte("\r\n"), []byte("\n"))
	}
	if err := decodecost.Check(path, len(text), decodecost.YAML(text)); err != nil {
		return nil, err
	}
	dec := yaml.NewDecoder(bytes.NewReader(text))
	if err := dec.Decode(&f.doc); errors.Is(err, io.EOF) {
		f.doc = yaml.Node{Kind: yaml.DocumentNode, Content: []*yaml.Node{{Kind: yaml.MappingNode}}}
		return f, nil
	} else if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	if err := dec.Decode(new(yaml.Node)); !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("%s must contain only one YAML document", path)
	}
	err := f.eachEntry(f.doc.Content[0], "the file", []string{currentKey, profilesKey}, func(key, value *yaml.Node) (err error) {
		if key.Value == profilesKey {
			return f.eachEntry(value, profilesKey, nil, f.parseProfile)
		}
		f.current, err = f.scalar(key, value)
		return err
	})
	if err != nil {
		return nil, err
	}
	return f, nil
}

func (f *File) parseProfile(name, settings *yaml.Node) error {
	if err := CheckName(name.Value); err != nil {
		return f.errorAt(name, "%v", err)
	}
	p := make(Profile)
	err := f.eachEntry(settings, "profile "+name.Value, Keys(), func(key, value *yaml.Node) error {
		items := []*yaml.Node{value}
		if key.Value == Addr && value.Kind == yaml.SequenceNode {
			items = value.Content
		}
		var parts []string
		for _, item := range items {
			text, err := f.scalar(key, item)
			if err != nil {
				return err
			}
			parts = append(parts, text)
		}
		if text := strings.Join(parts, ","); text != "" {
			p[key.Value] = text
		}
		return nil
	})
	if err != nil {
		return err
	}
	if err := p.check(); err != nil {
		return f.errorAt(name, "profile %s: %v", name.Value, err)
	}
	f.profiles[name.Value] = p
	return nil
}

// eachEntry calls fn for the entries of a mapping. If known is not nil, it lists the valid keys.
func (f *File) eachEntry(mapping *yaml.Node, what string, known []string, fn func(key, value *yaml.Node) error) error {
	if mapping.Kind != yaml.MappingNode && !isNull(mapping) {
		return f.errorAt(mapping, `%s must consist of "key: value" lines`, what)
	}
	seen := make(map[string]bool)
	for entry := range slices.Chunk(mapping.Content, 2) {
		key := entry[0]
		switch {
		case key.Kind != yaml.ScalarNode:
			return f.errorAt(key, "%s has a key that is not a plain value", what)
		case known != nil && !slices.Contains(known, key.Value):
			name, _, _ := strings.Cut(key.Value, ":") // Without a space after the colon, the value is part of the key.
			return f.errorAt(key, "%s has the unknown key %.40q%s; valid keys are %s",
				what, name, spelling.Hint(spelling.Closest(name, known)), strings.Join(known, ", "))
		case seen[key.Value]:
			return f.errorAt(key, "%s has the key %q twice", what, key.Value)
		}
		seen[key.Value] = true
		if err := fn(key, entry[1]); err != nil {
			return err
		}
	}
	return nil
}

// scalar returns the text of a value. It rejects aliases, through which an edit of one profile would change another.
func (f *File) scalar(key, value *yaml.Node) (string, error) {
	switch {
	case value.Kind != yaml.ScalarNode:
		return "", f.errorAt(value, "%s must be a plain value", key.Value)
	case isNull(value):
		return "", nil
	}
	return strings.TrimSpace(value.Value), nil
}

func isNull(n *yaml.Node) bool { return n.Kind == yaml.ScalarNode && n.Tag == "!!null" }

func (f *File) errorAt(n *yaml.Node, format string, args ...any) error {
	return fmt.Errorf("%s:%d: %s", f.Path, n.Line, fmt.Sprintf(format, args...))
}
