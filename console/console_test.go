package console

import (
	"compress/gzip"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func get(t *testing.T, target string, headers ...string) *httptest.ResponseRecorder {
	t.Helper()
	r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, target, nil)
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	w := httptest.NewRecorder()
	Handler("").ServeHTTP(w, r)
	return w
}

func TestEveryViewGetsThePage(t *testing.T) {
	for _, target := range []string{"/ui/", "/ui/topics/app.js", "/ui/groups/a%2Fb", "/ui/topics/assets/records/0/1"} {
		w := get(t, target)
		require.Equal(t, http.StatusOK, w.Code, target)
		require.Contains(t, w.Body.String(), "<title>StreamHouse</title>", target)
		require.Contains(t, w.Header().Get("Content-Security-Policy"), "default-src 'none'")
		require.NotContains(t, w.Header().Get("Content-Security-Policy"), "unsafe")
	}
	require.Equal(t, http.StatusNotFound, get(t, "/ui/assets/missing.js").Code)
}

func TestUnchangedFileIsNotSentAgain(t *testing.T) {
	etag := get(t, "/ui/").Header().Get("ETag")
	require.Equal(t, http.StatusNotModified, get(t, "/ui/", "If-None-Match", etag).Code)
	require.Equal(t, http.StatusOK, get(t, "/ui/", "If-None-Match", `W/"older"`).Code)
}

func TestConsoleFitsIn300KBCompressed(t *testing.T) {
	total := 0
	for name := range files() {
		w := get(t, Prefix+strings.TrimSuffix(name, "index.html"), "Accept-Encoding", "gzip, br")
		require.NotEmpty(t, w.Header().Get("Content-Type"), name)
		total += w.Body.Len()
		r, err := gzip.NewReader(w.Body)
		require.NoError(t, err, name)
		got, err := io.ReadAll(r)
		require.NoError(t, err, name)
		want, err := dist.ReadFile("dist/" + name)
		require.NoError(t, err)
		require.Equal(t, want, got, name)
	}
	t.Logf("%d bytes compressed", total)
	require.LessOrEqual(t, total, 300_000)
}
