// Package persistent provides the immutable maps of the metadata state machine. A change returns a new map that shares
// most of its memory with the old one, so readers of the old map need no lock.
//
// The maps are interfaces to keep builds fast. The compiler instantiates a generic type, with all its methods, in every
// package that can reach it, even through unexported fields, and most packages can reach fsm.View.
package persistent

import (
	"cmp"
	"iter"

	"github.com/benbjohnson/immutable"
)

// Map is an immutable hash map.
type Map[K cmp.Ordered, V any] interface {
	Len() int
	Get(key K) (V, bool)
	Set(key K, value V) Map[K, V]
	Delete(key K) Map[K, V]
	// Values iterates in no particular order.
	Values() iter.Seq[V]
}

// NewMap returns an empty map.
func NewMap[K cmp.Ordered, V any]() Map[K, V] {
	var key K
	return hashed[K, V]{immutable.NewMap[K, V](immutable.NewHasher(key))}
}

// Build returns the contents of a builder, which must not be used afterwards.
func Build[K cmp.Ordered, V any](b *immutable.MapBuilder[K, V]) Map[K, V] {
	return hashed[K, V]{b.Map()}
}

type hashed[K cmp.Ordered, V any] struct{ *immutable.Map[K, V] }

func (m hashed[K, V]) Set(key K, value V) Map[K, V] { return hashed[K, V]{m.Map.Set(key, value)} }

func (m hashed[K, V]) Delete(key K) Map[K, V] { return hashed[K, V]{m.Map.Delete(key)} }

func (m hashed[K, V]) Values() iter.Seq[V] {
	return Values(func(yield func(K, V) bool) { drain(m.Iterator().Next, yield) })
}

// Values iterates over the values of a sequence of entries.
func Values[K, V any](entries iter.Seq2[K, V]) iter.Seq[V] {
	return func(yield func(V) bool) { entries(func(_ K, value V) bool { return yield(value) }) }
}

func drain[K, V any](next func() (K, V, bool), yield func(K, V) bool) {
	for {
		if key, value, ok := next(); !ok || !yield(key, value) {
			return
		}
	}
}
