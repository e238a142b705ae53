package persistent

import (
	"cmp"
	"iter"

	"github.com/benbjohnson/immutable"
)

// SortedMap is an immutable map that iterates in the order of its keys. The == operator compares identity, not contents.
type SortedMap[K cmp.Ordered, V any] interface {
	Len() int
	Get(key K) (V, bool)
	Set(key K, value V) SortedMap[K, V]
	Delete(key K) SortedMap[K, V]
	All() iter.Seq2[K, V]
	// From starts at the first key that is not less than the given one.
	From(key K) iter.Seq2[K, V]
	Backward() iter.Seq2[K, V]
}

// NewSortedMap returns an empty map.
func NewSortedMap[K cmp.Ordered, V any]() SortedMap[K, V] {
	return sorted[K, V]{immutable.NewSortedMap[K, V](nil)}
}

// BuildSorted returns the contents of a builder, which must not be used afterwards.
func BuildSorted[K cmp.Ordered, V any](b *immutable.SortedMapBuilder[K, V]) SortedMap[K, V] {
	return sorted[K, V]{b.Map()}
}

type sorted[K cmp.Ordered, V any] struct{ *immutable.SortedMap[K, V] }

func (m sorted[K, V]) Set(key K, value V) SortedMap[K, V] {
	return sorted[K, V]{m.SortedMap.Set(key, value)}
}

func (m sorted[K, V]) Delete(key K) SortedMap[K, V] { return sorted[K, V]{m.SortedMap.Delete(key)} }

func (m sorted[K, V]) All() iter.Seq2[K, V] {
	return func(yield func(K, V) bool) { drain(m.Iterator().Next, yield) }
}

func (m sorted[K, V]) From(key K) iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		it := m.Iterator()
		it.Seek(key)
		drain(it.Next, yield)
	}
}

func (m sorted[K, V]) Backward() iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		it := m.Iterator()
		it.Last()
		drain(it.Prev, yield)
	}
}
