package object

import (
	"bytes"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"regexp"
	"strings"
)

// A proxy, a load balancer or a captive portal can respond in place of the object store, with any status. The client
// libraries go by the status alone, so they would report a maintenance page as a completed upload, an empty listing, a
// missing object or the contents of an object. Every response is therefore verified before a library sees it.
//
// The proof is what the service's protocol puts into the response to that request. Looking for HTML is not enough,
// because pages also come as text, as JSON or without a body. Demanding a request id would exclude compatible servers
// that send none, so a Bucket resolves an inconclusive response with a second request where it can.

const (
	// maxErrorBytes and maxDocumentBytes limit how much of an error response and of a listing is read.
	maxErrorBytes    = 64 << 10
	maxDocumentBytes = 32 << 20
)

// foreignError describes a response that lacks the proof that it is the object store's own.
type foreignError struct {
	status      int
	contentType string
	cause       error
}

func newForeignError(res *http.Response, cause error) *foreignError {
	return &foreignError{status: res.StatusCode, contentType: res.Header.Get("Content-Type"), cause: cause}
}

func (e *foreignError) Error() string {
	return fmt.Sprintf("the response with status %d and content type %.100q is not the store's own: %v; check the endpoint and any proxy in front of it",
		e.status, e.contentType, e.cause)
}

// class returns the Bucket error. It is always transient, and a gateway may also ask for fewer requests.
func (e *foreignError) class() error {
	if e.status == http.StatusTooManyRequests || e.status == http.StatusServiceUnavailable {
		return ErrThrottled
	}
	return ErrUnavailable
}

// foreignStatus returns the status of the foreign response in err, or 0 if there is none.
func foreignStatus(err error) int {
	if e, ok := errors.AsType[*foreignError](err); ok {
		return e.status
	}
	return 0
}

func isSuccess(status int) bool { return status/100 == 2 }

// The causes of a foreignError.
var (
	errNoErrorCode = errors.New("it has no error code")
	errNotListing  = errors.New("it is not a listing, or is truncated")
	errNotObject   = errors.New("it does not describe the object")
	errNotRange    = errors.New("it does not hold the requested range")
	errUnconfirmed = errors.New("it does not confirm the request")
)

// verifier is an HTTP transport that turns a response into a foreignError if verify rejects it. An http.Client
// therefore does not follow a foreign redirect either, which would send the access token to its target.
type verifier struct {
	send   func(*http.Request) (*http.Response, error)
	verify func(*http.Request, *http.Response) error
}

// RoundTrip implements http.RoundTripper.
func (v verifier) RoundTrip(req *http.Request) (*http.Response, error) {
	res, err := v.send(limitRequest(req))
	if err != nil {
		return nil, err
	}
	if err := v.verify(req, res); err != nil {
		_ = res.Body.Close()
		if ctxErr := req.Context().Err(); ctxErr != nil {
			return nil, ctxErr
		}
		return nil, newForeignError(res, err)
	}
	return res, nil
}

// Do implements the HTTP client of the AWS SDK.
func (v verifier) Do(req *http.Request) (*http.Response, error) { return v.RoundTrip(req) }

// peekBody returns the body of a response and leaves a copy for the library. It returns nil if the connection breaks.
func peekBody(res *http.Response) []byte {
	limit := int64(maxErrorBytes)
	if isSuccess(res.StatusCode) {
		limit = maxDocumentBytes
	}
	body, err := io.ReadAll(io.LimitReader(res.Body, limit))
	if errors.Join(err, res.Body.Close()) != nil {
		body = nil
	}
	res.Body = io.NopCloser(bytes.NewReader(body))
	return body
}

// peekXML returns the name of the root element and the error code, or nothing unless the body is a complete document.
func peekXML(res *http.Response) (root, errorCode string) {
	var doc struct {
		XMLName xml.Name
		Code    string
	}
	if xml.Unmarshal(peekBody(res), &doc) != nil {
		return "", ""
	}
	if doc.XMLName.Local != "Error" {
		doc.Code = ""
	}
	return doc.XMLName.Local, doc.Code
}

// hasHeader reports whether the canonical name of a response header starts with prefix.
func hasHeader(res *http.Response, prefix string) bool {
	for name := range res.Header {
		if strings.HasPrefix(name, prefix) {
			return true
		}
	}
	return false
}

func isHTML(res *http.Response) bool {
	return strings.Contains(strings.ToLower(res.Header.Get("Content-Type")), "html")
}

// isBinary reports whether a response has the content type with which objects are uploaded, or none.
func isBinary(res *http.Response) bool {
	t := res.Header.Get("Content-Type")
	return t == "" || strings.Contains(t, "/octet-stream")
}

// unless returns cause if proven is false.
func unless(proven bool, cause error) error {
	if proven {
		return nil
	}
	return cause
}

// confirmDelete returns the result of a deletion whose request returned err. A successful status without proof counts
// if head shows that the object is gone.
func confirmDelete(ctx context.Context, name string, err error, head func(context.Context, string) (Attributes, error)) error {
	outcome := err
	if isSuccess(foreignStatus(err)) {
		_, outcome = head(ctx, name)
	}
	return unless(errors.Is(outcome, ErrNotFound), err)
}

// contentRange parses a Content-Range header. It accepts the empty range with which Azurite responds at the end of a blob.
func contentRange(header string) (first, last, sizeBytes int64, ok bool) {
	_, err := fmt.Sscanf(header, "bytes %d-%d/%d", &first, &last, &sizeBytes)
	return first, last, sizeBytes, err == nil && first >= 0 && first-1 <= last && first <= sizeBytes
}

// fileETag matches the ETag that nginx and Apache derive from the size and the modification time of a file.
var fileETag = regexp.MustCompile(`^(W/)?"[[:xdigit:]]+-[[:xdigit:]]+"$`)

// verifyDownload verifies a successful response to a request for the range wanted, and makes its body fail unless it
// has the announced length. branded says whether the response has headers that are specific to the service.
func verifyDownload(res *http.Response, wanted string, branded bool) error {
	// A web server also serves ranges of its pages. Other content types come from tools that copy or restore objects.
	if isHTML(res) || !branded && (!isBinary(res) || fileETag.MatchString(res.Header.Get("ETag"))) {
		return errNotObject
	}
	wantFirst, wantLast := int64(0), int64(math.MaxInt64)
	_, _ = fmt.Sscanf(wanted, "bytes=%d-%d", &wantFirst, &wantLast) // a missing position keeps its default
	first, last, sizeBytes, ok := contentRange(res.Header.Get("Content-Range"))
	if !ok { // A server may ignore a range that covers the whole object.
		isWhole := res.StatusCode == http.StatusOK && res.ContentLength >= 0 || res.ContentLength == 0 && strings.HasSuffix(res.Header.Get("Content-Range"), "/0")
		return unless(isWhole && branded && isBinary(res) && wantFirst == 0 && res.ContentLength-1 <= wantLast, errNotRange)
	}
	if last = min(last, sizeBytes-1); first != wantFirst || last != min(wantLast, sizeBytes-1) {
		return errNotRange
	}
	length := last - first + 1
	if res.ContentLength >= 0 && res.ContentLength != length {
		return wrongLength(res.ContentLength, length)
	}
	res.Body = &exactBody{ReadCloser: res.Body, res: res, want: length}
	return nil
}

func wrongLength(got, want int64) error {
	return fmt.Errorf("its body has %d bytes instead of %d", got, want)
}

// exactBody fails if a body does not have the expected length. A short read would look like a corrupt object.
type exactBody struct {
	io.ReadCloser
	res       *http.Response
	got, want int64
}

// Read implements io.Reader.
func (b *exactBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.got += int64(n)
	switch {
	case b.got > b.want:
		n = 0
	case b.got < b.want && (errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)):
	default:
		return n, err
	}
	return n, fmt.Errorf("%w: %w", ErrUnavailable, newForeignError(b.res, wrongLength(b.got, b.want)))
}
