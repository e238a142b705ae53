package httpapi

import (
	"cmp"
	"iter"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/streamhouse/streamhouse/broker/registry"
	"github.com/streamhouse/streamhouse/fsm/schemas"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// anyContext is the qualifier of a subject prefix that matches in all contexts.
const anyContext = ":*:"

// registryRequest is a request to the schema registry.
type registryRequest struct {
	x        *exchange
	registry *registry.Registry
	query    url.Values
	// pathContext is the context that the path's prefix names, or empty.
	pathContext string
}

// parseSubject parses a name that may have a qualifier.
func (q *registryRequest) parseSubject(name string) registry.Subject {
	return schemas.ParseSubject(name, cmp.Or(q.pathContext, schemas.DefaultContext))
}

// subject returns the subject in the path. On a route without one, it returns the request's context.
func (q *registryRequest) subject() registry.Subject {
	return q.parseSubject(q.x.r.PathValue("subject"))
}

// subjectPrefix returns the subjectPrefix parameter, or else fallback. A context in the path limits the wildcard.
func (q *registryRequest) subjectPrefix(fallback string) registry.Subject {
	prefix := fallback
	if q.query.Has("subjectPrefix") {
		prefix = q.query.Get("subjectPrefix")
	}
	if name, ok := strings.CutPrefix(prefix, anyContext); ok {
		return registry.Subject{Context: q.pathContext, Name: name}
	}
	return q.parseSubject(prefix)
}

// flag returns a boolean parameter. Python's client capitalizes the value.
func (q *registryRequest) flag(name string) bool { return strings.EqualFold(q.query.Get(name), "true") }

func (q *registryRequest) filter() registry.Filter {
	return registry.Filter{Deleted: q.flag("deleted"), DeletedOnly: q.flag("deletedOnly")}
}

// version returns the version in the path.
func (q *registryRequest) version() (int32, error) {
	text := q.x.r.PathValue("version")
	if text == "-1" || strings.EqualFold(text, "latest") {
		return registry.Latest, nil
	}
	number, err := strconv.ParseInt(text, 10, 32)
	if err != nil || number < 1 {
		return 0, registry.CodeInvalidVersion.Errorf(
			`the specified version %.40q is not a valid version id: must be a number from 1 to 2147483647, -1 or "latest"`, text)
	}
	return int32(number), nil
}

// schemaID returns the ID in the path, and the subject or context in which to look for it.
func (q *registryRequest) schemaID() (hint registry.Subject, id int32, err error) {
	text := q.x.r.PathValue("id")
	number, err := strconv.ParseInt(text, 10, 32)
	if err != nil {
		return hint, 0, withStatus(http.StatusNotFound, reason.Invalid("schema ID", "%.40q is not a 32-bit number", text))
	}
	return q.parseSubject(q.query.Get("subject")), int32(number), nil
}

// integer returns a numeric parameter, or 0 if it is missing.
func (q *registryRequest) integer(name string) (int, error) {
	number, err := strconv.Atoi(cmp.Or(q.query.Get(name), "0"))
	if err != nil {
		return 0, reason.Invalid(name, "%.40q is not a number", q.query.Get(name))
	}
	return number, nil
}

// listPage returns the elements that the offset and limit parameters select, each converted to its JSON form. A limit
// below 1 means no limit.
func listPage[T any](q *registryRequest, all iter.Seq[T], convert func(T) (any, error)) (listing, error) {
	offset, offsetErr := q.integer("offset")
	limit, limitErr := q.integer("limit")
	return func(yield func(any, error) bool) {
		skipped, listed := 0, 0
		for element := range all {
			if skipped++; skipped <= offset {
				continue
			}
			if listed++; !yield(convert(element)) || listed == limit {
				return
			}
		}
	}, cmp.Or(offsetErr, limitErr)
}

// unchanged is the conversion for an element that is its own JSON form.
func unchanged[T any](element T) (any, error) { return element, nil }
