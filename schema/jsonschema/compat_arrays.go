package jsonschema

import (
	"slices"
	"strconv"
)

func (c *checker) itemShape(writers []*arrayRules, index int) shape {
	nodes := make([]*node, len(writers))
	for i, rules := range writers {
		nodes[i] = rules.item(index)
	}
	return c.shapeOf(nodes...)
}

func (c *checker) compareArrays(reader *node, writer shape, at *place) bool {
	wanted, writers := reader.array, writer.arrays()
	size, tuple, unique := anySize, 0, false
	for _, rules := range writers {
		size, tuple, unique = size.intersect(rules.size), max(tuple, len(rules.prefix)), unique || rules.unique
	}
	ok := true
	// The last index stands for all items after both tuples.
	for i := 0; i <= max(tuple, len(wanted.prefix)) && i < size.max; i++ {
		item := c.itemShape(writers, i)
		if item.types == 0 {
			size.max = i
			break
		}
		if ok = c.compareItem(wanted, i, item, i < tuple, at) && ok; c.settled(ok) {
			return false
		}
	}
	ok = c.compareSizes(wanted.size, size, "minItems", "maxItems", at) && ok
	if wanted.unique && !unique && size.max > 1 {
		ok = c.reportAdded("uniqueItems", true, at)
	}
	if wanted.contains != nil && !c.guaranteesContains(wanted, writers, size) {
		ok = c.report("CONTAINS_NARROWED", at.child("contains").about(at),
			"the writer does not guarantee that {} contains the items that the reader demands")
	}
	if wanted.unusedAdditional != nil && tuple == 0 {
		var nodes []*node
		for _, rules := range writers {
			nodes = append(nodes, rules.unusedAdditional)
		}
		ok = c.compareRest(wanted.unusedAdditional, c.shapeOf(nodes...), at, "additionalItems") && ok
	}
	return c.accepts(c.closure(reader, kindArray, false), writer.only(kindArray), at) && ok
}

func (c *checker) compareItem(wanted *arrayRules, index int, item shape, writerLists bool, at *place) bool {
	reader, readerLists := wanted.item(index), index < len(wanted.prefix)
	if !readerLists && !writerLists {
		return c.compareRest(reader, item, at, wanted.restKeyword)
	}
	here := at.child(wanted.prefixKeyword).child(strconv.Itoa(index))
	if readerLists && writerLists {
		return c.accepts(reader, item, here)
	}
	here = here.about(at)
	switch {
	case c.wouldAccept(reader, item):
		return true
	case readerLists && len(item.nodes) == 0:
		return c.report("ITEM_ADDED_TO_OPEN_CONTENT_MODEL", here,
			"the reader restricts item %d of {}, for which the writer allows any value", index)
	case readerLists:
		return c.report("ITEM_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL", here,
			"the reader's item %d of {} does not accept all of the writer's additional items", index)
	case reader == nothing:
		return c.report("ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL", here,
			"the writer has item %d in {}, but the reader allows no additional items", index)
	}
	return c.report("ITEM_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL", here,
		"the writer's item %d of {} does not match the reader's additional items", index)
}

func (c *checker) compareRest(reader *node, items shape, at *place, keyword string) bool {
	if reader == nothing && items.types != 0 {
		return c.report("ADDITIONAL_ITEMS_REMOVED", at.child(keyword).about(at),
			"the writer allows additional items in {}, but the reader does not")
	}
	return c.accepts(reader, items, at.child(keyword))
}

func (c *checker) guaranteesContains(wanted *arrayRules, writers []*arrayRules, size sizeRange) bool {
	count := wanted.containsCount
	enough := count.min == 0 || slices.ContainsFunc(writers, func(w *arrayRules) bool {
		if w.contains != nil && w.containsCount.min >= count.min && c.wouldAccept(wanted.contains, c.shapeOf(w.contains)) {
			return true
		}
		return size.min >= count.min && len(w.prefix) == 0 && c.wouldAccept(wanted.contains, c.shapeOf(w.rest))
	})
	return enough && (size.max <= count.max || slices.ContainsFunc(writers, func(w *arrayRules) bool {
		return w.contains != nil && w.containsCount.max <= count.max && c.includes(w.contains, c.shapeOf(wanted.contains))
	}))
}
