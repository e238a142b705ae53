package s3test

import (
	"bytes"
	"crypto/md5"
	"encoding/base64"
	"encoding/binary"
	"encoding/xml"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"
)

const checksumHeader, requestIDHeader = "X-Amz-Checksum-Crc32", "X-Amz-Request-Id"

// WriteError writes an S3 error response. The response to a HEAD request has no body, and therefore no error code.
func WriteError(w http.ResponseWriter, r *http.Request, status int, code string) {
	w.Header().Set("Content-Type", "application/xml")
	w.Header().Set(requestIDHeader, "test")
	w.WriteHeader(status)
	if r.Method != http.MethodHead {
		_, _ = fmt.Fprintf(w, `<?xml version="1.0" encoding="UTF-8"?><Error><Code>%s</Code><Message>test error</Message></Error>`, code)
	}
}

// ServeHTTP implements http.Handler.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	s.requests = append(s.requests, r.Method+" "+r.URL.Path)
	fault := s.fault
	s.mu.Unlock()
	if fault != nil && fault(w, r) {
		return
	}
	w.Header().Set(requestIDHeader, "test")
	bucket, key, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
	switch {
	case bucket != bucketName:
		WriteError(w, r, http.StatusNotFound, "NoSuchBucket")
	case key == "" && r.Method == http.MethodGet:
		s.list(w, r)
	case r.Method == http.MethodPut:
		s.put(w, r, key)
	case r.Method == http.MethodGet, r.Method == http.MethodHead:
		s.get(w, r, key)
	case r.Method == http.MethodDelete:
		s.mu.Lock()
		delete(s.objects, key)
		s.mu.Unlock()
		w.WriteHeader(http.StatusNoContent)
	default:
		WriteError(w, r, http.StatusMethodNotAllowed, "MethodNotAllowed")
	}
}

func (s *Server) put(w http.ResponseWriter, r *http.Request, key string) {
	sum := r.Header.Get(checksumHeader)
	data, err := io.ReadAll(r.Body)
	if err != nil {
		WriteError(w, r, http.StatusBadRequest, "IncompleteBody")
		return
	}
	if sum != "" && sum != checksum(data) {
		WriteError(w, r, http.StatusBadRequest, "BadDigest")
		return
	}
	s.mu.Lock()
	_, exists := s.objects[key]
	if exists = exists && r.Header.Get("If-None-Match") == "*"; !exists {
		s.objects[key] = storedObject{data, time.Now()}
	}
	s.mu.Unlock()
	if exists {
		WriteError(w, r, http.StatusPreconditionFailed, "PreconditionFailed")
		return
	}
	w.Header().Set("ETag", fmt.Sprintf(`"%x"`, md5.Sum(data)))
	w.Header().Set(checksumHeader, sum)
}

func checksum(data []byte) string {
	return base64.StdEncoding.EncodeToString(binary.BigEndian.AppendUint32(nil, crc32.ChecksumIEEE(data)))
}

func (s *Server) get(w http.ResponseWriter, r *http.Request, key string) {
	s.mu.Lock()
	o, ok := s.objects[key]
	s.mu.Unlock()
	if !ok {
		WriteError(w, r, http.StatusNotFound, "NoSuchKey")
		return
	}
	w.Header().Set("Content-Type", "binary/octet-stream")
	http.ServeContent(w, r, "", o.modTime, bytes.NewReader(o.data))
}

type listResult struct {
	XMLName               xml.Name `xml:"ListBucketResult"`
	IsTruncated           bool
	NextContinuationToken string `xml:",omitempty"`
	Contents              []listedObject
}

type listedObject struct {
	Key          string
	Size         int
	LastModified string
}

// list handles ListObjectsV2. The continuation token encodes the last name on the previous page.
func (s *Server) list(w http.ResponseWriter, r *http.Request) {
	q := r.URL.Query()
	after := q.Get("start-after")
	if token := q.Get("continuation-token"); token != "" {
		name, err := base64.URLEncoding.DecodeString(token)
		if err != nil {
			WriteError(w, r, http.StatusBadRequest, "InvalidArgument")
			return
		}
		after = string(name)
	}
	var res listResult
	s.mu.Lock()
	for _, key := range slices.Sorted(maps.Keys(s.objects)) {
		if !strings.HasPrefix(key, q.Get("prefix")) || key <= after {
			continue
		}
		if res.IsTruncated = len(res.Contents) == s.pageSize; res.IsTruncated {
			res.NextContinuationToken = base64.URLEncoding.EncodeToString([]byte(res.Contents[len(res.Contents)-1].Key))
			break
		}
		o := s.objects[key]
		res.Contents = append(res.Contents, listedObject{key, len(o.data), o.modTime.UTC().Format(time.RFC3339Nano)})
	}
	s.mu.Unlock()
	w.Header().Set("Content-Type", "application/xml")
	_ = xml.NewEncoder(w).Encode(res)
}
