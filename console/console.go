// Package console serves the web console. The console is a static application that uses only the HTTP API, so this
// package holds no data and needs no permissions.
//
// The sources are in the directory web. Their build output in dist is committed, so that building the binary does not
// require Node.js. Run make generate after changing the sources.
package console

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"embed"
	"fmt"
	"io/fs"
	"net/http"
	"path"
	"strings"
	"sync"
	"time"
)

// Prefix is the path below which the console is served.
const Prefix = "/ui/"

// contentSecurityPolicy allows only the console's own files and requests to the same node. Trusted Types, with no
// policy allowed, make the browser reject every attempt to turn a string into markup or code.
const contentSecurityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"

//go:embed dist
var dist embed.FS

// contentTypes replaces mime.TypeByExtension, whose results depend on the machine.
var contentTypes = map[string]string{
	".css":  "text/css; charset=utf-8",
	".html": "text/html; charset=utf-8",
	".js":   "text/javascript; charset=utf-8",
	".svg":  "image/svg+xml",
	".txt":  "text/plain; charset=utf-8",
}

// file is an embedded file in both of its encodings.
type file struct {
	plain, gzipped []byte
	etag           string
}

// files maps the path of each file below dist to a function that loads it. A file is compressed on its first request,
// so a node whose console is never opened does no work for it.
var files = sync.OnceValue(func() map[string]func() file {
	out := make(map[string]func() file)
	_ = fs.WalkDir(dist, "dist", func(name string, d fs.DirEntry, _ error) error { // embedded files cannot fail to read
		if !d.IsDir() {
			out[strings.TrimPrefix(name, "dist/")] = sync.OnceValue(func() file { return load(name) })
		}
		return nil
	})
	return out
})

func load(name string) file {
	plain, _ := dist.ReadFile(name)
	return newFile(plain)
}

func newFile(plain []byte) file {
	var gzipped bytes.Buffer
	w := gzip.NewWriter(&gzipped)
	_, _ = w.Write(plain)
	_ = w.Close()
	sum := sha256.Sum256(plain)
	return file{plain: plain, gzipped: gzipped.Bytes(), etag: fmt.Sprintf(`W/"%x"`, sum[:12])}
}

// Handler returns the handler for the paths below Prefix. Every path outside assets/ is a view of the application, and
// gets the same page. pathPrefix is what precedes Prefix in the browser's URLs. It must need no escaping, and the caller
// removes it from requests.
func Handler(pathPrefix string) http.Handler {
	// The application derives all other URLs from that of its script.
	page := sync.OnceValue(func() file {
		return newFile(bytes.ReplaceAll(files()["index.html"]().plain, []byte(`"`+Prefix), []byte(`"`+pathPrefix+Prefix)))
	})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch name := strings.TrimPrefix(r.URL.Path, Prefix); {
		case !strings.HasPrefix(name, "assets/"):
			serve(w, r, "index.html", page())
		case files()[name] != nil:
			serve(w, r, name, files()[name]())
		default:
			http.NotFound(w, r)
		}
	})
}

func serve(w http.ResponseWriter, r *http.Request, name string, f file) {
	h := w.Header()
	h.Set("Content-Type", contentTypes[path.Ext(name)])
	h.Set("Content-Security-Policy", contentSecurityPolicy)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "same-origin")
	h.Set("Cross-Origin-Opener-Policy", "same-origin")
	h.Set("Cache-Control", "no-cache") // the browser revalidates, so an upgrade takes effect on the next load
	h.Set("ETag", f.etag)
	h.Set("Vary", "Accept-Encoding")
	body := f.plain
	if strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") && r.Header.Get("Range") == "" {
		h.Set("Content-Encoding", "gzip")
		body = f.gzipped
	}
	http.ServeContent(w, r, name, time.Time{}, bytes.NewReader(body))
}
