package avro

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Limits on what a message repeats from a schema or a payload.
const (
	maxQuotedBytes  = 120
	maxListedItems  = 10
	maxPathSegments = 16
)

// quote returns the beginning of a user's text in a form that is safe in a log or a terminal.
func quote(text string) string {
	if len(text) > maxQuotedBytes {
		return strconv.Quote(strings.ToValidUTF8(text[:maxQuotedBytes], "") + "...")
	}
	return strconv.Quote(text)
}

// quoteList quotes the first few of count items.
func quoteList(count int, item func(int) string) string {
	var items []string
	for i := range min(count, maxListedItems) {
		items = append(items, quote(item(i)))
	}
	if count > maxListedItems {
		items = append(items, fmt.Sprintf("and %d more", count-maxListedItems))
	}
	return "[" + strings.Join(items, ", ") + "]"
}

// fieldError is an error in a field of a schema or a value. It collects the path while the calls return, so that the
// path costs nothing if there is no error.
type fieldError struct {
	cause error
	// reversed holds the innermost segments of the path, innermost first.
	reversed  []string
	truncated bool
}

// inField adds the name of the enclosing field or map key to the path of err.
func inField(err error, name string) error {
	if len(name) > maxQuotedBytes {
		name = name[:maxQuotedBytes]
	}
	return withSegment(err, "."+name)
}

// inItem adds the position in the enclosing array to the path of err.
func inItem(err error, index int) error {
	return withSegment(err, "["+strconv.Itoa(index)+"]")
}

func withSegment(err error, segment string) error {
	e, ok := err.(*fieldError) //nolint:errorlint // A wrapped error has already been formatted with its path.
	if !ok {
		e = &fieldError{cause: err}
	}
	if len(e.reversed) < maxPathSegments {
		e.reversed = append(e.reversed, segment)
	} else {
		e.truncated = true
	}
	return e
}

func (e *fieldError) Error() string {
	segments := slices.Clone(e.reversed)
	slices.Reverse(segments)
	path := strings.TrimPrefix(strings.Join(segments, ""), ".")
	if e.truncated {
		path = "..." + path
	}
	return fmt.Sprintf("field %q: %v", path, e.cause)
}

func (e *fieldError) Unwrap() error { return e.cause }
