package httpapi

import (
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

// utf16LE encodes ASCII text as UTF-16, as the redirection of Windows PowerShell does.
func utf16LE(text string) string { return strings.Join(strings.Split(text, ""), "\x00") + "\x00" }

// The routes use three different decoders, and each must name the cause.
func TestSyntaxErrorsNameTheirCause(t *testing.T) {
	f := newFixture(t)
	for _, route := range []struct{ path, contentType, field string }{
		{"/topics", mediaJSON, "name"},
		{"/topics/orders/records", mediaJSON, "records"},
		{"/topics/orders/records", mediaJSONLines, "key"},
	} {
		f.header.Set("Content-Type", route.contentType)
		name := strings.NewReplacer("F", route.field)
		valid := name.Replace(`{"F":null}`)
		for body, want := range map[string]string{
			"\xff\xfe" + utf16LE(valid):          "UTF-16",
			"\xfe\xff\x00" + utf16LE(valid):      "UTF-16",
			utf16LE(valid):                       "UTF-16",
			"\x1f\x8b\x08\x00":                   "gzip",
			name.Replace(`F=a&partitions=2`):     "is a form",
			"--boundary\r\nContent-Disposition:": "is a form",
			"```json\n" + valid:                  "code fence",
			"orders.json":                        "@FILE",
			name.Replace(`{“F”:null}`):           "typographic quotes",
			name.Replace(`{'F':null}`):           "single quotes",
			name.Replace(`{F:null}`):             "needs double quotes",
			name.Replace(`{"F":null, }`):         "trailing comma",
			name.Replace(`{"F":null /* a */}`):   "comments",
			name.Replace("{\"F\":null\u00a0}"):   "no-break space",
		} {
			got := f.do(http.MethodPost, route.path, body).requireError(http.StatusBadRequest, "INVALID_FIELD")
			assert.Contains(t, got.Message, want, "%v %q", route, body)
		}
	}
}

func TestMisplacedNewlinesInJSONLinesAreNamed(t *testing.T) {
	f := newFixture(t)
	f.header.Set("Content-Type", mediaJSONLines)
	for body, want := range map[string]string{
		`{"key":"a"}{"key":"b"}`:   "--data-binary",
		"{\n  \"key\": \"a\"\n}\n": "on one line",
		"{\"key\":\"a\"},\r\n{}":   "trailing comma",
	} {
		got := f.do(http.MethodPost, "/topics/orders/records", body).requireError(http.StatusBadRequest, "INVALID_FIELD")
		assert.Contains(t, got.Message, want, body)
	}
}

func TestExtraSlashIsNamed(t *testing.T) {
	f := newFixture(t)
	for _, path := range []string{"/topics/", "/topics//records"} {
		assert.Contains(t, f.do(http.MethodGet, path, "").requireError(http.StatusNotFound, "INVALID_FIELD").Message, "extra slash")
	}
}

func TestWrongAuthorizationSchemeIsNamed(t *testing.T) {
	f := newFixture(t)
	f.header.Set("Authorization", "Basic YTpi")
	call[TopicList](f, http.MethodGet, "/topics", "") // an open cluster ignores the header
	token := f.enforce("root")
	for _, header := range []string{"Basic YTpi", token} {
		f.header.Set("Authorization", header)
		assert.Contains(t, f.do(http.MethodGet, "/topics", "").requireError(http.StatusUnauthorized, "UNAUTHENTICATED").Message, "Bearer TOKEN")
	}
}

func TestEmptyParameterDoesNotDropAFilter(t *testing.T) {
	f := newFixture(t)
	for _, path := range []string{"/topics/orders/search?key=", "/topics/orders/records?partition=0&offset"} {
		assert.Contains(t, f.do(http.MethodGet, path, "").requireError(http.StatusBadRequest, "INVALID_FIELD").Message, "is empty")
	}
	call[TopicList](f, http.MethodGet, "/topics?search=&cursor=", "")
}

func TestWrongEncodingOfAValueIsNamed(t *testing.T) {
	f := newFixture(t)
	for _, c := range []struct{ path, body, want string }{
		{"/topics", `{"name":"a","partitions":3.0}`, "got 3.0; expected an integer"},
		{"/topics/orders/records", `{"records":[{"value_base64":"_-8"}]}`, "standard alphabet"},
	} {
		assert.Contains(t, f.do(http.MethodPost, c.path, c.body).requireError(http.StatusBadRequest, "INVALID_FIELD").Message, c.want)
	}
}
