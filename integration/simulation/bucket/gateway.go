package bucket

import (
	"bytes"
	"encoding/xml"
	"io"
	"math"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"time"

	"github.com/streamhouse/streamhouse/storage/object"
)

// pageStatuses lists the statuses of a gateway's pages.
var pageStatuses = []int{http.StatusOK, http.StatusFound, http.StatusForbidden, http.StatusNotFound, http.StatusBadGateway}

// clientOf returns the real S3 client, connected to h. The client decides what a response means, so a client that
// believes a gateway loses records in the simulation as it would in production.
func clientOf(h http.HandlerFunc) object.Bucket {
	return object.NewS3InProcess(func(r *http.Request) (*http.Response, error) {
		w := httptest.NewRecorder()
		h(w, r)
		return w.Result(), nil
	})
}

// target returns the bucket that serves a request: the store itself, or a gateway that responds in its place.
func (b *Bucket) target(m method) object.Bucket {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch { // Without these faults, no random number is drawn, so that other runs stay the same.
	case b.behavior.Page > 0 && b.rand.Float64() < b.behavior.Page:
		status := pageStatuses[b.rand.IntN(len(pageStatuses))]
		return clientOf(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "text/html")
			w.Header().Set("ETag", `"65a1f3c0-25"`)
			w.WriteHeader(status)
			_, _ = io.WriteString(w, "<html><body>Maintenance</body></html>")
		})
	case m == methodRead && b.behavior.Truncate > 0 && b.rand.Float64() < b.behavior.Truncate:
		return clientOf(b.serveTruncated)
	default:
		return b.inner
	}
}

// serveTruncated responds to a read with the start of the true response, and with a Content-Length that matches.
func (b *Bucket) serveTruncated(w http.ResponseWriter, r *http.Request) {
	if r.URL.Query().Has("list-type") {
		_, _ = io.WriteString(w, xml.Header)
		return
	}
	data, err := object.RangeReader{Getter: b.inner}.ReadRange(r.Context(), strings.TrimPrefix(r.URL.Path, "/bucket/"), 0, math.MaxInt32)
	if err != nil {
		w.WriteHeader(http.StatusNotFound)
		_, _ = io.WriteString(w, "<Error><Code>NoSuch")
		return
	}
	complete := httptest.NewRecorder()
	http.ServeContent(complete, r, "", time.Time{}, bytes.NewReader(data))
	half := complete.Body.Bytes()[:complete.Body.Len()/2]
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Content-Range", complete.Header().Get("Content-Range"))
	w.Header().Set("Content-Length", strconv.Itoa(len(half)))
	w.WriteHeader(complete.Code)
	_, _ = w.Write(half)
}
