package httpapi

import (
	"net/http"
	"slices"
	"strings"
)

// markedNames are the segments that stand for the names ".", ".." and "/". Percent-encoding is not enough for these,
// because browsers remove dot segments in any encoding, and the mux takes a lone slash for a trailing one. The mark is
// unambiguous, because an equals sign that belongs to a name is percent-encoded.
var markedNames = []string{"=.", "=..", "=%2F", "=%2f"}

// unmarkNames replaces the marked segments in the path values of a request with the names that they stand for.
func unmarkNames(r *http.Request, pattern string) {
	path := r.URL.EscapedPath()
	if !strings.Contains(path, "/=") {
		return
	}
	segments := strings.Split(path, "/")
	for i, part := range strings.Split(pattern, "/") {
		if name := strings.Trim(part, "{}"); name != part && slices.Contains(markedNames, segments[i]) {
			r.SetPathValue(name, r.PathValue(name)[1:])
		}
	}
}
