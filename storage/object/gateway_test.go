package object_test

import (
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/object/s3test"
)

// requireOutage checks that every operation of every service treats the responses of h as an outage.
func requireOutage(t *testing.T, h http.Handler, message string) {
	t.Helper()
	endpoint := serve(t, h)
	for _, url := range []string{s3URL, gcsURL, azureURL} {
		b, err := object.Open(t.Context(), url+endpoint)
		require.NoError(t, err)
		for op, call := range calls {
			err := call(t, b)
			require.ErrorContains(t, err, message, "%s %s", op, url)
			requireClass(t, object.ErrUnavailable, err)
		}
	}
}

func TestPagesOfGatewayAreOutages(t *testing.T) {
	isolate(t)
	t.Setenv("AZURE_STORAGE_KEY", "a2V5")
	for contentType, body := range map[string]string{
		"text/html":                "<html><body>Down for maintenance</body></html>",
		"text/plain":               "try later", // as long as the upload
		"application/json":         `{"name": "gateway", "error": "no upstream"}`,
		"application/xml":          "<Fault><Code>NoSuchKey</Code></Fault>",
		"application/octet-stream": "ok",
		"":                         "",
	} {
		for _, code := range []int{200, 201, 202, 204, 206, 301, 302, 400, 401, 403, 404, 405, 409, 412, 413, 416, 502} {
			t.Run(fmt.Sprint(code, " ", contentType), func(t *testing.T) {
				page := respond(code, body, "Content-Type", contentType, "ETag", `"5f3a-9"`, "Location", "/login", "Last-Modified", "Fri, 02 Jan 2026 03:04:05 GMT")
				requireOutage(t, page, fmt.Sprintf("status %d and content type %q", code, contentType))
			})
		}
	}
}

// A page that is itself hosted in an object store has that store's headers, and supports ranges.
func TestHostedPageIsOutage(t *testing.T) {
	isolate(t)
	t.Setenv("AZURE_STORAGE_KEY", "a2V5")
	requireOutage(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		for _, name := range []string{"ETag", "X-Amz-Request-Id", "X-Goog-Generation", "X-Ms-Blob-Type"} {
			w.Header().Set(name, `"0123456789abcdef0123456789abcdef"`)
		}
		r.Header.Del("If-None-Match")
		http.ServeContent(w, r, "index.html", time.Now(), strings.NewReader("<p>Hi</p>"))
	}), "text/html")
}

func TestTruncatedListingIsOutage(t *testing.T) {
	for url, listing := range map[string]string{
		s3URL:    `<?xml version="1.0"?><ListBucketResult><IsTruncated>false</IsTruncated></ListBucketResult>`,
		gcsURL:   `{"kind": "storage#objects", "items": []}`,
		azureURL: "\ufeff" + `<?xml version="1.0" encoding="utf-8"?><EnumerationResults><Blobs/><NextMarker/></EnumerationResults>`,
	} {
		var responses []http.HandlerFunc
		for n := range len(listing) + 1 {
			responses = append(responses, text(listing[:n]))
		}
		b, _ := openScripted(t, url, responses...)
		for range len(listing) {
			requireClass(t, object.ErrUnavailable, calls["list"](t, b))
		}
		require.NoError(t, calls["list"](t, b))
	}
}

// Compatible servers differ in what their responses prove. A second request decides where the first does not.
func TestS3Proofs(t *testing.T) {
	type script = []http.HandlerFunc
	exists, missing, opaque := partial("0-0/9", "1"), s3Error(404, "NoSuchKey"), respond(200, "", "ETag", `"x"`)
	for name, tt := range map[string]struct {
		call      string
		responses script
		want      error
	}{
		"checksum is repeated":   {"put", script{stored}, nil},
		"ETag is the digest":     {"put", script{respond(200, "", "ETag", `"25F9E794323B453885F5181F1B624D0B"`)}, nil},
		"upload is readable":     {"put", script{opaque, exists}, nil},
		"upload is missing":      {"put", script{opaque, missing}, object.ErrUnavailable},
		"upload is shorter":      {"put", script{opaque, partial("0-0/4", "1")}, object.ErrUnavailable},
		"corrupted in transit":   {"put", script{s3Error(400, "BadDigest")}, object.ErrUnavailable},
		"upload gets NoSuchKey":  {"put", script{missing}, object.ErrUnavailable},
		"head without headers":   {"head", script{status(200), exists}, nil},
		"only HEAD gets a 404":   {"head", script{status(404), exists}, nil},
		"missing object":         {"head", script{missing, missing}, object.ErrNotFound},
		"missing bucket":         {"head", script{status(404), s3Error(404, "NoSuchBucket")}, object.ErrDenied},
		"404 with another code":  {"get", script{s3Error(404, "NoSuchRoute")}, object.ErrUnavailable},
		"range of a static file": {"get", script{partial("2-4/9", "123", "ETag", `"65a1f3c0-9"`)}, object.ErrUnavailable},
		"empty range at the end": {"get", script{partial("2-1/2", "")}, nil},
		"another range":          {"get", script{partial("0-2/9", "123")}, object.ErrUnavailable},
		"confirmed deletion":     {"delete", script{s3Deleted}, nil},
		"object is gone":         {"delete", script{status(204), missing}, nil},
		"object remains":         {"delete", script{status(204), exists}, object.ErrUnavailable},
		"listing of other names": {"list", script{text("<ListBucketResult><Contents><Key>q/o</Key></Contents></ListBucketResult>")}, object.ErrUnavailable},
	} {
		t.Run(name, func(t *testing.T) {
			b, s := openScripted(t, s3URL, tt.responses...)
			requireClass(t, tt.want, calls[tt.call](t, b))
			require.Len(t, strings.Fields(s.requests()), len(tt.responses))
		})
	}
}

func TestS3RejectionDoesNotBlameCredentials(t *testing.T) {
	b, _ := openScripted(t, s3URL, s3Error(400, "EntityTooLarge"))
	err := calls["put"](t, b)
	requireClass(t, object.ErrDenied, err)
	require.EqualError(t, err, "object p/o in bucket bucket: object store rejected the request: status 400 EntityTooLarge: test error")
}

// MinIO rejects an aws-chunked chunk above 16 MiB, and the SDK would send a whole upload as one.
func TestS3UploadOverTLSIsNotChunked(t *testing.T) {
	for setting, checksum := range map[string]string{"when_supported": "y/Q5Jg==", "when_required": ""} {
		srv := s3test.StartTLS(t)
		t.Setenv("AWS_REQUEST_CHECKSUM_CALCULATION", setting)
		srv.SetFault(func(_ http.ResponseWriter, r *http.Request) bool {
			assert.Empty(t, r.Header.Get("Content-Encoding"))
			assert.Equal(t, checksum, r.Header.Get("X-Amz-Checksum-Crc32"))
			return false
		})
		b, err := object.Open(t.Context(), srv.URL("p"))
		require.NoError(t, err)
		require.NoError(t, calls["put"](t, b))
		require.Len(t, srv.Requests(), 1)
	}
}

// A directory bucket authenticates with sessions, and lists only prefixes that end in a slash.
func TestProbeOfS3DirectoryBucket(t *testing.T) {
	const name = "logs--euw1-az1--x-s3"
	srv := s3test.Start(t)
	srv.SetFault(func(w http.ResponseWriter, r *http.Request) bool {
		switch q := r.URL.Query(); {
		case q.Has("session"):
			text("<CreateSessionResult>"+awsCredentialsXML("session")+"</CreateSessionResult>")(w, r)
		case q.Has("prefix") && !strings.HasSuffix(q.Get("prefix"), "/"):
			s3test.WriteError(w, r, http.StatusBadRequest, "InvalidRequest")
		default:
			assert.Equal(t, "session", r.Header.Get("X-Amz-S3session-Token"))
			r.URL.Path = strings.Replace(r.URL.Path, name, "bucket", 1)
			return false
		}
		return true
	})
	b, err := object.Open(t.Context(), strings.Replace(srv.URL("p"), "bucket", name, 1))
	require.NoError(t, err)
	require.NoError(t, object.Probe(t.Context(), b))
}

func TestEmptyMountPointIsOutage(t *testing.T) {
	b, root := newDirectory(t)
	require.NoError(t, b.Put(t.Context(), object.ClusterFileName, strings.NewReader("{}"), 2))
	require.NoError(t, os.Rename(root, root+".unmounted"))
	require.NoError(t, os.Mkdir(root, 0o750))
	for _, call := range calls {
		requireClass(t, object.ErrUnavailable, call(t, b))
	}
	require.NoError(t, os.Remove(root), "nothing was written to the mount point")
	require.NoError(t, os.Rename(root+".unmounted", root))
	require.NoError(t, object.Probe(t.Context(), b))
}

func TestS3AdvisesOnlyWhatCanHelpWithAnUnimplementedHeader(t *testing.T) {
	for _, tt := range []struct {
		setting, message       string
		conditional, checksums bool
	}{
		{"when_supported", "If-None-Match is unsupported", true, false},
		{"when_supported", "x-amz-checksum-crc32 is unsupported", false, true},
		{"when_supported", "a header is unsupported", true, true},
		{"when_required", "a header is unsupported", true, false},
	} {
		srv := s3test.Start(t)
		t.Setenv("AWS_REQUEST_CHECKSUM_CALCULATION", tt.setting)
		srv.SetFault(func(w http.ResponseWriter, _ *http.Request) bool {
			w.WriteHeader(http.StatusNotImplemented)
			_, _ = w.Write([]byte("<Error><Code>NotImplemented</Code><Message>" + tt.message + "</Message></Error>"))
			return true
		})
		b, err := object.Open(t.Context(), srv.URL("p"))
		require.NoError(t, err)
		err = calls["put"](t, b)
		require.ErrorIs(t, err, object.ErrDenied)
		require.Equal(t, tt.conditional, strings.Contains(err.Error(), "conditional writes"), err)
		require.Equal(t, tt.checksums, strings.Contains(err.Error(), "when_required"), err)
	}
}
