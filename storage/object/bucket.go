package object

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/streamhouse/streamhouse/internal/reason"
)

// Attributes describe an object.
type Attributes struct {
	Name      string
	SizeBytes int64
	ModTime   time.Time
}

// Bucket stores objects by name. Implementations must be safe for concurrent use, and every method must return when ctx
// is done. A success, ErrExists and ErrNotFound require proof that the store itself responded, because callers remove
// records from their logs and declare objects lost on these grounds.
//
// A name consists of slash-separated parts that match [a-zA-Z0-9._-]+. A part must not be "." or "..".
type Bucket interface {
	// Put creates an object from the first sizeBytes bytes of body. It returns ErrExists if the name is taken. After
	// any other error, the outcome is unknown: the complete object may exist already, or may appear later.
	Put(ctx context.Context, name string, body io.ReadSeeker, sizeBytes int64) error
	// Get reads length bytes starting at offset, or the rest of the object if length is -1. It yields fewer bytes if
	// the object ends first, and none if offset is at or beyond the end. It returns ErrNotFound if the object does not
	// exist. The caller must close the reader.
	Get(ctx context.Context, name string, offset, length int64) (io.ReadCloser, error)
	// Head returns an object's attributes, or ErrNotFound.
	Head(ctx context.Context, name string) (Attributes, error)
	// List returns one page of the objects whose names start with prefix, in no particular order. A page may be empty.
	// Pass an empty token for the first page. For each later page, pass the nextToken that the previous call returned.
	// nextToken is empty on the last page. Use [Walk] to visit all pages. An S3 directory bucket accepts only
	// prefixes that end in a slash.
	List(ctx context.Context, prefix, token string) (page []Attributes, nextToken string, err error)
	// Delete removes an object. Deleting a missing object is not an error.
	Delete(ctx context.Context, name string) error
}

var (
	// ErrExists means that an object with this name already exists. It was not modified.
	ErrExists = errors.New("object exists")
	// ErrNotFound means that there is no such object.
	ErrNotFound = reason.Sentinel(reason.CorruptData, "object not found")
	// ErrUnavailable means that the object store did not respond, that something else responded in its place, or that
	// it is throttling requests. A retry may succeed.
	ErrUnavailable = reason.Sentinel(reason.ObjectStoreUnavailable, "object store is unavailable")
	// ErrThrottled means that the object store asked for fewer requests. It wraps ErrUnavailable. WithRetry returns it
	// only if the last attempt was throttled; see also [Monitor.ThrottledWithin].
	ErrThrottled = fmt.Errorf("%w: it is throttling requests", ErrUnavailable)
	// ErrDenied means that the object store rejected the request because of credentials, permissions, a missing bucket
	// or a read-only store.
	ErrDenied = reason.Sentinel(reason.ObjectStoreUnavailable, "object store denied access")
	// ErrInvalidURL means that the URL of an object store is malformed or unsupported.
	ErrInvalidURL = errors.New("invalid object store URL")
	// ErrInvalidName means that a name does not follow the rules of Bucket.
	ErrInvalidName = errors.New("invalid object name")
)

// Lister is the part of a Bucket that Walk needs.
type Lister interface {
	// List behaves like Bucket.List.
	List(ctx context.Context, prefix, token string) (page []Attributes, next string, err error)
}

// errRepeatedPage means that a listing is in a loop. It is not retried.
var errRepeatedPage = errors.New("object store returned the same page of a listing twice; it does not honor continuation tokens")

// Walk calls fn for every object whose name starts with prefix, in no particular order. It stops at the first error and
// returns it.
func Walk(ctx context.Context, b Lister, prefix string, fn func(Attributes) error) error {
	token, markerName := "", ""
	for pages := 1; ; {
		page, next, err := b.List(ctx, prefix, token)
		if err != nil {
			return err
		}
		if len(page) > 0 {
			if page[0].Name == markerName {
				return errRepeatedPage
			}
			if pages&(pages-1) == 0 { // remembering the first name of pages 1, 2, 4, 8 and so on detects a cycle of any length
				markerName = page[0].Name
			}
			pages++
		}
		for _, a := range page {
			if err := fn(a); err != nil {
				return err
			}
		}
		switch next {
		case "":
			return nil
		case token:
			return errRepeatedPage
		}
		token = next
	}
}

// checkName rejects names that an object store could misinterpret.
func checkName(name string) error {
	partLen := 0
	onlyDots := true
	for i := 0; i <= len(name); i++ {
		if i == len(name) || name[i] == '/' {
			if partLen == 0 || (onlyDots && partLen <= 2) {
				return errors.Join(ErrInvalidName, errors.New(name))
			}
			partLen, onlyDots = 0, true
			continue
		}
		c := name[i]
		if (c < 'a' || c > 'z') && (c < 'A' || c > 'Z') && (c < '0' || c > '9') && c != '.' && c != '_' && c != '-' {
			return errors.Join(ErrInvalidName, errors.New(name))
		}
		onlyDots = onlyDots && c == '.'
		partLen++
	}
	return nil
}
