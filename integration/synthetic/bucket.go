package synthetic

import (
	"encoding/base64"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/storage/object/s3test"
	"github.com/streamhouse/streamhouse/storage/page"
)

const (
	// keyPrefix is the directory of the bucket that the nodes use.
	keyPrefix    = "synthetic"
	namesPerPage = 1000
)

// Requests counts the requests to a Bucket.
type Requests struct {
	Lists, Heads, Gets, Puts, Deletes int64
	// PageGets is the part of Gets that read pages.
	PageGets int64
	// Segments is the part of all requests that name an object with records.
	Segments int64
}

// Total returns the number of all requests.
func (r Requests) Total() int64 { return r.Lists + r.Heads + r.Gets + r.Puts + r.Deletes }

// Since returns the requests that were made after an earlier count.
func (r Requests) Since(e Requests) Requests {
	return Requests{
		r.Lists - e.Lists, r.Heads - e.Heads, r.Gets - e.Gets, r.Puts - e.Puts, r.Deletes - e.Deletes,
		r.PageGets - e.PageGets, r.Segments - e.Segments,
	}
}

// Bucket is an S3 server with the objects of a History, and those that were uploaded to it. It supports only the
// requests that nodes make, and checks no signatures. It is safe for concurrent use.
type Bucket struct {
	tb    testing.TB
	addr  string
	store *store
	delay atomic.Int64

	mu       sync.Mutex
	requests Requests
}

// startBucket starts an empty bucket on a loopback port. It stops when the test ends.
func startBucket(tb testing.TB) *Bucket {
	tb.Helper()
	b := &Bucket{tb: tb, store: newStore(tb.TempDir())}
	server := httptest.NewServer(b)
	tb.Cleanup(server.Close)
	b.addr = server.Listener.Addr().String()
	return b
}

// URL returns the value for --object-store.
func (b *Bucket) URL() string { return harness.StoreURL(b.addr, harness.Bucket, keyPrefix) }

// SetDelay sets the time from a request to its response. The time that the bucket takes to compute a listing or a page
// is part of it.
func (b *Bucket) SetDelay(d time.Duration) { b.delay.Store(int64(d)) }

// Requests returns the number of requests so far.
func (b *Bucket) Requests() Requests {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.requests
}

// DeletedObjects returns how many of the history's objects were deleted, not counting pages.
func (b *Bucket) DeletedObjects() int64 {
	b.store.mu.Lock()
	defer b.store.mu.Unlock()
	return b.store.numDeleted
}

func (b *Bucket) count(n *int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	*n++
}

// ServeHTTP implements http.Handler.
func (b *Bucket) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	due := time.Now().Add(time.Duration(b.delay.Load()))
	respond := b.prepare(w, r)
	_ = pause.For(r.Context(), time.Until(due)) // Even without a client, respond must close its file.
	w.Header().Set("X-Amz-Request-Id", "synthetic")
	respond()
}

// prepare executes a request, and returns the function that writes the response.
func (b *Bucket) prepare(w http.ResponseWriter, r *http.Request) (respond func()) {
	name, isObject := strings.CutPrefix(r.URL.Path, "/"+harness.Bucket+"/"+keyPrefix+"/")
	if strings.HasSuffix(name, harness.SegmentSuffix) {
		b.count(&b.requests.Segments)
	}
	switch {
	case r.Method == http.MethodGet && r.URL.Query().Has("list-type"):
		b.count(&b.requests.Lists)
		return b.list(w, r)
	case isObject && (r.Method == http.MethodGet || r.Method == http.MethodHead):
		return b.get(w, r, name)
	case isObject && r.Method == http.MethodPut:
		b.count(&b.requests.Puts)
		return b.put(w, r, name)
	case isObject && r.Method == http.MethodDelete:
		b.count(&b.requests.Deletes)
		if err := b.store.remove(name); err != nil {
			return b.fail(w, r, err)
		}
		return func() { w.WriteHeader(http.StatusNoContent) }
	default:
		return b.fail(w, r, errors.ErrUnsupported)
	}
}

func reject(w http.ResponseWriter, r *http.Request, status int, code string) func() {
	return func() { s3test.WriteError(w, r, status, code) }
}

// fail fails the test, because a node would retry the request and hide the problem.
func (b *Bucket) fail(w http.ResponseWriter, r *http.Request, err error) func() {
	b.tb.Errorf("synthetic bucket: %s %s: %v", r.Method, r.URL, err)
	return reject(w, r, http.StatusInternalServerError, "InternalError")
}

func (b *Bucket) get(w http.ResponseWriter, r *http.Request, name string) func() {
	if r.Method == http.MethodHead {
		b.count(&b.requests.Heads)
	} else {
		b.count(&b.requests.Gets)
		if _, ok := page.Of(name); ok {
			b.count(&b.requests.PageGets)
		}
	}
	a, open, ok := b.store.stat(name)
	if !ok {
		return reject(w, r, http.StatusNotFound, "NoSuchKey")
	}
	w.Header().Set("Content-Type", "binary/octet-stream")
	if r.Method == http.MethodHead {
		w.Header().Set("Content-Length", strconv.FormatInt(a.sizeBytes, 10))
		w.Header().Set("Last-Modified", a.modified.UTC().Format(http.TimeFormat))
		return func() {}
	}
	content, err := open()
	if errors.Is(err, fs.ErrNotExist) { // It has just been deleted.
		return reject(w, r, http.StatusNotFound, "NoSuchKey")
	}
	if err != nil {
		return b.fail(w, r, err)
	}
	return func() {
		http.ServeContent(w, r, "", a.modified, content)
		_ = content.Close() // Nothing was written.
	}
}

func (b *Bucket) put(w http.ResponseWriter, r *http.Request, name string) func() {
	sum := crc32.NewIEEE()
	err := b.store.create(name, io.TeeReader(r.Body, sum))
	if errors.Is(err, fs.ErrExist) {
		return reject(w, r, http.StatusPreconditionFailed, "PreconditionFailed")
	}
	if _, isLocal := errors.AsType[*fs.PathError](err); isLocal {
		return b.fail(w, r, err)
	}
	if err != nil {
		return reject(w, r, http.StatusBadRequest, "IncompleteBody")
	}
	return func() {
		w.Header().Set("ETag", fmt.Sprintf(`"%032x"`, sum.Sum32()))
		w.Header().Set("X-Amz-Checksum-Crc32", base64.StdEncoding.EncodeToString(sum.Sum(nil)))
	}
}

// list handles ListObjectsV2. Its continuation token is the last name of a page. No name of a node needs escaping.
func (b *Bucket) list(w http.ResponseWriter, r *http.Request) func() {
	q := r.URL.Query()
	found := b.store.list(strings.TrimPrefix(q.Get("prefix"), keyPrefix+"/"), q.Get("continuation-token"), namesPerPage+1)
	body := append(make([]byte, 0, 200*(len(found)+1)), "<ListBucketResult>"...)
	if len(found) > namesPerPage {
		found = found[:namesPerPage]
		body = fmt.Appendf(body, "<IsTruncated>true</IsTruncated><NextContinuationToken>%s</NextContinuationToken>", found[len(found)-1].name)
	}
	for _, a := range found {
		body = append(append(body, "<Contents><Key>"+keyPrefix+"/"...), a.name...)
		body = strconv.AppendInt(append(body, "</Key><Size>"...), a.sizeBytes, 10)
		body = a.modified.UTC().AppendFormat(append(body, "</Size><LastModified>"...), time.RFC3339Nano)
		body = append(body, "</LastModified></Contents>"...)
	}
	return func() {
		w.Header().Set("Content-Type", "application/xml")
		_, _ = w.Write(append(body, "</ListBucketResult>"...)) // The client may be gone.
	}
}
