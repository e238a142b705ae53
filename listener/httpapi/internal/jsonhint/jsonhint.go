// Package jsonhint names the likely cause of a JSON syntax error. A decoder reports only the first byte that it cannot
// accept, which says little if an editor, a shell or an HTTP client has changed the text.
package jsonhint

import (
	"bytes"
	"fmt"
	"regexp"
	"slices"
)

// contextBytes limits how much of the input a pattern sees.
const contextBytes = 256

type mistake struct {
	pattern *regexp.Regexp
	hint    string
}

// otherFormats match the start of an input that is not JSON at all. Each invalid byte of UTF-8 matches U+FFFD.
var otherFormats = []mistake{
	{regexp.MustCompile(`^(\x{FFFD}{2})?(\x00\s|\s\x00|\x00[{\[]|[{\[]\x00)`), "the text is UTF-16, so convert it to UTF-8"},
	{regexp.MustCompile(`^\x1f\x{FFFD}`), "the body is compressed with gzip, so decompress it"},
	{regexp.MustCompile(`^(--\S+\r\n|[\w.%+-]+=)`), "the body is a form, so send JSON instead, as with json= in Python's requests"},
	{regexp.MustCompile("^```"), "remove the Markdown code fence"},
	{regexp.MustCompile(`^[^\s{"]+\.(json|jsonl|ndjson)$`), "the body is a file name; curl sends a file with --data-binary @FILE"},
}

// mistakes match the input from the byte at which the decoder failed.
var mistakes = []mistake{
	{regexp.MustCompile(`^[“”„‘’]`), "replace the typographic quotes with straight double quotes"},
	{regexp.MustCompile(`^'`), "JSON needs double quotes instead of single quotes"},
	{regexp.MustCompile(`^(//|/\*|#)`), "JSON does not allow comments"},
	{regexp.MustCompile(`^\x{A0}`), "replace the no-break space with an ordinary space"},
	{regexp.MustCompile(`^,\s*([}\]]|$)`), "remove the trailing comma"},
	{regexp.MustCompile(`^[a-z_]+\s*:`), "a field name needs double quotes, which the shell may have removed"},
}

// Explain adds the likely cause, if it finds one, to a syntax error at data[pos].
func Explain(err error, data []byte, pos int) error {
	pos = min(pos, len(data))
	hint := match(otherFormats, data)
	if hint == "" {
		hint = match(mistakes, data[pos:])
	}
	// A decoder may notice a trailing comma only at the bracket that follows it.
	if before := bytes.TrimRight(data[:pos], " \t\r\n"); hint == "" && bytes.HasSuffix(before, []byte(",")) {
		hint = match(mistakes, data[len(before)-1:])
	}
	if hint == "" {
		return err
	}
	return fmt.Errorf("%w; %s", err, hint)
}

func match(list []mistake, text []byte) string {
	text = text[:min(len(text), contextBytes)]
	if i := slices.IndexFunc(list, func(m mistake) bool { return m.pattern.Match(text) }); i >= 0 {
		return list[i].hint
	}
	return ""
}
