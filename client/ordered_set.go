package client

import (
	"container/list"
	"iter"
)

// orderedSet is a set that keeps its values in the order of their addition. Unlike a map, it iterates in a time that
// depends only on its current size, however large it once was. The zero value is an empty set.
type orderedSet[T comparable] struct {
	order    list.List
	elements map[T]*list.Element
}

func (s *orderedSet[T]) add(v T) {
	if s.elements == nil {
		s.elements = make(map[T]*list.Element)
	}
	if s.elements[v] == nil {
		s.elements[v] = s.order.PushBack(v)
	}
}

func (s *orderedSet[T]) remove(v T) {
	if e := s.elements[v]; e != nil {
		s.order.Remove(e)
		delete(s.elements, v)
	}
}

// all yields the values. The set must not change meanwhile.
func (s *orderedSet[T]) all() iter.Seq[T] {
	return func(yield func(T) bool) {
		for e := s.order.Front(); e != nil; e = e.Next() {
			if v, _ := e.Value.(T); !yield(v) {
				return
			}
		}
	}
}

// drain removes and yields the first value until the set is empty. The set may change meanwhile.
func (s *orderedSet[T]) drain() iter.Seq[T] {
	return func(yield func(T) bool) {
		for e := s.order.Front(); e != nil; e = s.order.Front() {
			v, _ := e.Value.(T)
			s.remove(v)
			if !yield(v) {
				return
			}
		}
	}
}
