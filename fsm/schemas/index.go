package schemas

import (
	"encoding/binary"
	"iter"
	"strings"

	"github.com/streamhouse/streamhouse/internal/persistent"
)

// numberBytes is the length of an ID or a version in a key.
const numberBytes = 4

// number encodes a positive number so that keys sort in numeric order.
func number(n int32) string { return string(binary.BigEndian.AppendUint32(nil, uint32(n))) }

// trailingNumber decodes the number at the end of a key.
func trailingNumber(key string) int32 {
	return int32(binary.BigEndian.Uint32([]byte(key[len(key)-numberBytes:])))
}

// idKey returns the key of a schema.
func idKey(context string, id int32) string { return context + "\x00" + number(id) }

// versionKey returns the key of a version.
func versionKey(s Subject, version int32) string { return s.key() + number(version) }

// withPrefix iterates in order over the entries whose keys have a prefix. It yields the keys without the prefix.
func withPrefix[V any](m persistent.SortedMap[string, V], prefix string) iter.Seq2[string, V] {
	return func(yield func(string, V) bool) {
		for key, value := range m.From(prefix) {
			if rest, ok := strings.CutPrefix(key, prefix); !ok || !yield(rest, value) {
				return
			}
		}
	}
}

func isEmpty[V any](seq iter.Seq[V]) bool {
	for range seq {
		return false
	}
	return true
}

// toggle adds an entry to an index, or removes it.
func toggle[V any](m persistent.SortedMap[string, V], add bool, key string, value V) persistent.SortedMap[string, V] {
	if add {
		return m.Set(key, value)
	}
	return m.Delete(key)
}
