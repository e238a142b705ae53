package httpapi

import (
	"cmp"
	"context"
	"iter"
	"net/http"
	"strings"
)

const (
	mediaRegistry            = "application/vnd.schemaregistry.v1+json"
	mediaRegistryUnversioned = "application/vnd.schemaregistry+json"

	// listingChunkBytes is the size from which a listing is sent in parts.
	listingChunkBytes = 256 << 10
)

// schemaText is a response that consists of a schema itself, and not of a JSON string.
type schemaText string

// listing is a response that is a JSON array. Its elements are created one at a time, because all schemas together may
// be much larger than the memory for responses.
type listing iter.Seq2[any, error]

// acceptedRegistryType returns the first of the registry's media types that a request accepts by name, or an empty
// string.
func acceptedRegistryType(r *http.Request) string {
	for accepted := range strings.SplitSeq(strings.Join(r.Header.Values("Accept"), ","), ",") {
		name, _, _ := strings.Cut(accepted, ";")
		switch name = strings.ToLower(strings.TrimSpace(name)); name {
		case mediaRegistry, mediaRegistryUnversioned, mediaJSON:
			return name
		}
	}
	return ""
}

// IsRegistryClient reports whether a request asks for a media type that only the schema registry has.
func IsRegistryClient(r *http.Request) bool {
	accepted := acceptedRegistryType(r)
	return accepted != "" && accepted != mediaJSON
}

// mediaType returns the Content-Type of a JSON response.
func (x *exchange) mediaType() string {
	if x.route.registry {
		return cmp.Or(acceptedRegistryType(x.r), mediaRegistry)
	}
	return mediaJSON
}

// writeRegistryResult writes the response of a successful request. It adds no newline, because some clients parse a
// version number from the whole body.
func (x *exchange) writeRegistryResult(ctx context.Context, result any) error {
	switch result := result.(type) {
	case listing:
		return x.writeListing(ctx, result)
	case schemaText:
		return x.writePart([]byte(result), true)
	default:
		text, err := encodeJSON(result)
		if err != nil {
			return err
		}
		return x.writePart(text, true)
	}
}

// writeListing writes a JSON array. After an error in a later part, the closing bracket is missing, so the client cannot
// mistake the response for a complete one.
func (x *exchange) writeListing(ctx context.Context, elements listing) error {
	part, separator := []byte{'['}, ""
	for element, err := range elements {
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return err
		}
		text, err := encodeJSON(element)
		if err != nil {
			return err
		}
		if part, separator = append(append(part, separator...), text...), ","; len(part) >= listingChunkBytes {
			if err := x.writePart(part, false); err != nil {
				return err
			}
			part = nil
		}
	}
	return x.writePart(append(part, ']'), true)
}

// writePart writes a part of a successful response, and counts it toward the in-flight limit meanwhile.
func (x *exchange) writePart(part []byte, last bool) error {
	release, err := x.countResponse(len(part))
	if err != nil {
		return err
	}
	defer release()
	if x.status == 0 && last {
		x.writeJSON(http.StatusOK, part)
		return nil
	}
	if x.status == 0 {
		x.w.Header().Set("Content-Type", x.mediaType())
		x.writeHeader(http.StatusOK)
	}
	if x.write(part) != nil {
		return errClientGone
	}
	return nil
}
