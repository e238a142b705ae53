package jsonschema

import (
	"fmt"
	"sync"

	library "github.com/santhosh-tekuri/jsonschema/v6"
)

// formats returns the checks of the formats that the drafts define. The format "regex" is left out, because Go cannot
// parse every valid expression.
//
// Only these checks come from the library. Its compiler takes quadratic time in the number of subschemas, and its
// validator cannot be limited or stopped.
var formats = sync.OnceValue(func() map[string]func(any) error {
	compiler := library.NewCompiler()
	compiler.UseLoader(library.SchemeURLLoader{})
	compiler.DefaultDraft(library.Draft7)
	checks := map[string]func(any) error{}
	for _, name := range []string{
		"date", "date-time", "duration", "email", "hostname", "ipv4", "ipv6", "iri", "iri-reference", "json-pointer",
		"relative-json-pointer", "time", "uri", "uri-reference", "uri-template", "uuid",
	} {
		// The library exports a check only as a part of a compiled schema.
		location := "urn:format:" + name
		if err := compiler.AddResource(location, map[string]any{"format": name}); err != nil {
			panic(fmt.Sprintf("add the schema of format %s: %v", name, err))
		}
		checks[name] = compiler.MustCompile(location).Format.Validate
	}
	return checks
})
