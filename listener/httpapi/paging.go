package httpapi

import (
	"encoding/base64"
	"slices"
	"strconv"

	"github.com/streamhouse/streamhouse/internal/reason"
)

// Paging holds the parameters that select one page of a list. An input type embeds it.
type Paging struct {
	Limit  int    `query:"limit" default:"100" minimum:"1" maximum:"1000" doc:"The maximum number of items to return."`
	Cursor string `query:"cursor" doc:"The next_cursor of the previous page. The other parameters must stay the same."`
}

// Page describes one page of a list. A response type embeds it.
type Page struct {
	Total      int    `json:"total" doc:"The number of items on all pages."`
	NextCursor string `json:"next_cursor,omitzero" doc:"The cursor of the next page. It is absent on the last page."`
}

var errInvalidCursor = reason.Invalid("cursor", "must be the next_cursor of a previous response to the same request")

// pageByKey returns one page of items, which must be sorted by a unique key. The cursor holds the last key, so an item
// is neither skipped nor repeated if others are added or removed between two requests.
func pageByKey[T any](p Paging, items []T, key func(T) string) ([]T, Page, error) {
	after, err := base64.RawURLEncoding.DecodeString(p.Cursor)
	if err != nil || len(after) > 0 && after[0] != 'k' {
		return nil, Page{}, errInvalidCursor
	}
	start := 0
	if len(after) > 0 {
		start, _ = slices.BinarySearchFunc(items, string(after[1:]), func(item T, after string) int {
			if key(item) <= after {
				return -1
			}
			return 1
		})
	}
	end, page := min(start+p.Limit, len(items)), Page{Total: len(items)}
	if end < len(items) {
		page.NextCursor = base64.RawURLEncoding.EncodeToString([]byte("k" + key(items[end-1])))
	}
	return items[start:end], page, nil
}

// pageByIndex returns one page of items in any order. The cursor holds a position, which suits a list that only grows
// at its end, or whose order changes anyway.
func pageByIndex[T any](p Paging, items []T) ([]T, Page, error) {
	start := 0
	if p.Cursor != "" {
		n, err := strconv.ParseUint(p.Cursor, 10, 31)
		if err != nil {
			return nil, Page{}, errInvalidCursor
		}
		start = min(int(n), len(items))
	}
	end, page := min(start+p.Limit, len(items)), Page{Total: len(items)}
	if end < len(items) {
		page.NextCursor = strconv.Itoa(end)
	}
	return items[start:end], page, nil
}
