package integration_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// Every operation, parameter, field and enum value of the latest release's OpenAPI document still exists with the same
// type, and no request needs more than it did. TestOpenAPI checks that the document matches the binary.
func TestReleasedHTTPRoutesRemain(t *testing.T) {
	before, now := readOpenAPI(t, latestRelease.source(t)), readOpenAPI(t, "..")
	require.Greater(t, len(before.offers), 1000)
	require.NotEmpty(t, before.demands)
	for fact := range before.offers {
		// This optional field marked a guess, and nothing is guessed anymore.
		assert.True(t, now.offers[fact] || strings.Contains(fact, ".ambiguity"), "the release had %s", fact)
	}
	for fact, parent := range now.demands {
		_, demanded := before.demands[fact]
		assert.True(t, demanded || !before.offers[parent], "the release did not require %s", fact)
	}
}

// apiFacts is an OpenAPI document as a flat list of statements, with all references resolved.
type apiFacts struct {
	schemas map[string]any
	// offers holds what a client may rely on.
	offers map[string]bool
	// demands maps each required part of a request to the object or operation that contains it.
	demands map[string]string
}

func readOpenAPI(t *testing.T, root string) apiFacts {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, "api", "openapi.json"))
	require.NoError(t, err)
	var doc struct {
		Paths map[string]map[string]struct {
			Parameters []struct {
				Name, In string
				Required bool
				Schema   any
			}
			RequestBody, Responses any
		}
		Components struct{ Schemas map[string]any }
	}
	require.NoError(t, json.Unmarshal(text, &doc))
	f := apiFacts{schemas: doc.Components.Schemas, offers: make(map[string]bool), demands: make(map[string]string)}
	for path, methods := range doc.Paths {
		for method, op := range methods {
			name := method + " " + path
			f.offers[name] = true
			for _, p := range op.Parameters {
				parameter := name + " " + p.In + " " + p.Name
				f.add(parameter, p.Schema, true, nil)
				if p.Required {
					f.demands[parameter] = name
				}
			}
			f.add(name+" request", op.RequestBody, true, nil)
			f.add(name+" response", op.Responses, false, nil)
		}
	}
	return f
}

// add records the facts below a path. The schemas in open are being expanded, and are skipped to end a recursion.
func (f apiFacts) add(path string, value any, request bool, open []string) {
	object, ok := value.(map[string]any)
	if !ok {
		return
	}
	f.offers[path] = true
	for key, v := range object {
		if _, nested := v.(map[string]any); nested {
			f.add(path+"."+key, v, request, open)
			continue
		}
		list, isList := v.([]any)
		if !isList {
			list = []any{v}
		}
		for _, item := range list {
			fact := fmt.Sprint(path, " ", key, "=", item)
			switch {
			case key == "$ref":
				if name := filepath.Base(fmt.Sprint(item)); !slices.Contains(open, name) {
					f.add(path, f.schemas[name], request, append(open, name))
				}
			case key == "oneOf" || key == "anyOf":
				f.add(path, item, request, open)
			case key == "required" && request:
				f.demands[fact] = path
			case key == "required" || key == "type" || key == "enum" || key == "default":
				f.offers[fact] = true
			}
		}
	}
}
