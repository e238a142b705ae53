package harness

import (
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"strconv"
)

// maintenancePath is the target of the proxy's redirects. It is not a valid bucket name.
const maintenancePath = "/_maintenance"

// GatewayFaults returns the faults in which a response is not the store's own: a page with the status 200, 302, 403,
// 404 or 502, and a truncated body.
func GatewayFaults() []ProxyFault {
	return []ProxyFault{
		{Page: http.StatusOK},
		{Page: http.StatusFound},
		{Page: http.StatusForbidden},
		{Page: http.StatusNotFound},
		{Page: http.StatusBadGateway},
		{Truncate: true},
	}
}

// servePage responds with a web page. Like a static file from nginx, it has an ETag and a modification time.
func servePage(w http.ResponseWriter, r *http.Request, status int) {
	const page = "<html><head><title>Maintenance</title></head><body>We will be back soon.</body></html>\n"
	_, _ = io.Copy(io.Discard, r.Body) // Otherwise, the client of a large upload sees a reset instead of the page.
	h := w.Header()
	h.Set("Content-Type", "text/html")
	h.Set("Content-Length", strconv.Itoa(len(page)))
	h.Set("ETag", `"65a1f3c0-57"`)
	h.Set("Last-Modified", "Sat, 13 Jan 2024 02:21:52 GMT")
	if status/100 == 3 {
		h.Set("Location", maintenancePath)
	}
	w.WriteHeader(status)
	_, _ = io.WriteString(w, page)
}

// forwardTruncated forwards a request and returns the first half of the response body.
func (p *Proxy) forwardTruncated(w http.ResponseWriter, r *http.Request) {
	res := httptest.NewRecorder()
	r.Header.Del("Expect") // The recorder would take "100 Continue" for the final status.
	p.backend.ServeHTTP(res, r)
	maps.Copy(w.Header(), res.Header())
	half := res.Body.Bytes()[:res.Body.Len()/2]
	if res.Body.Len() > 0 {
		w.Header().Set("Content-Length", strconv.Itoa(len(half)))
	}
	w.WriteHeader(res.Code)
	_, _ = w.Write(half)
}
