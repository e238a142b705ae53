package admin

import (
	"strings"
	"sync"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
)

// maxIndexedScopes limits the callers for which a topicTable remembers the visible topics.
const maxIndexedScopes = 32

// topicIndex keeps the topics in a flat table, so that SearchTopics can filter and rank thousands of them in
// microseconds. A walk over the topics, partitions and ACLs in the metadata would take milliseconds.
//
// The table is never stale. Each use first applies the changes in the metadata's journal: an upload updates one row,
// and only a change to the set of topics or partitions rebuilds the table. A node that never lists topics has no table.
type topicIndex struct {
	mu    sync.Mutex
	table *topicTable // guarded by mu
}

// topicTable holds one row for each topic, sorted by name.
type topicTable struct {
	rows []topicRow // immutable

	mu          sync.Mutex // guards the remaining fields
	cursor      fsm.TopicCursor
	bucketBytes []int64 // by row
	partitions  map[uint64]indexedPartition
	// visible holds, by row, whether a caller may describe the topic under the given ACLs.
	visible map[auth.Scope][]bool
	acls    *access.State
}

type topicRow struct {
	name, lowerName string
	partitions      int
}

type indexedPartition struct {
	row         int
	bucketBytes int64
}

// current returns the table and the view that it reflects.
func (x *topicIndex) current(latest func() *fsm.View) (*topicTable, *fsm.View) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.table != nil {
		if view, ok := x.table.update(latest); ok {
			return x.table, view
		}
	}
	view := latest()
	x.table = newTopicTable(view)
	return x.table, view
}

func newTopicTable(view *fsm.View) *topicTable {
	t := &topicTable{
		rows: make([]topicRow, 0, view.NumTopics()), cursor: view.TopicCursor(), bucketBytes: make([]int64, view.NumTopics()),
		partitions: make(map[uint64]indexedPartition, view.NumPartitions()), visible: make(map[auth.Scope][]bool), acls: view.Access(),
	}
	for topic := range view.Topics() {
		row := len(t.rows)
		t.rows = append(t.rows, topicRow{name: topic.Name, lowerName: strings.ToLower(topic.Name), partitions: topic.NumPartitions()})
		for p := range locate.PartitionsOf(view, topic.PartitionIDs) {
			t.partitions[p.ID] = indexedPartition{row, p.SegmentBytes()}
			t.bucketBytes[row] += p.SegmentBytes()
		}
	}
	return t
}

// update applies the changes up to the latest view, which it returns. It returns false if the table must be rebuilt.
func (t *topicTable) update(latest func() *fsm.View) (*fsm.View, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	view := latest() // taken under the lock, so that it is not older than the cursor
	if names, ok := view.TopicsChangedSince(t.cursor); !ok || len(names) > 0 {
		return nil, false
	}
	ids, ok := view.PartitionsChangedSince(t.cursor)
	if !ok {
		return nil, false
	}
	for p := range locate.PartitionsOf(view, ids) {
		known, ok := t.partitions[p.ID]
		if !ok {
			return nil, false
		}
		t.bucketBytes[known.row] += p.SegmentBytes() - known.bucketBytes
		t.partitions[p.ID] = indexedPartition{known.row, p.SegmentBytes()}
	}
	if t.acls != view.Access() {
		t.acls = view.Access()
		clear(t.visible)
	}
	t.cursor = view.TopicCursor()
	return view, true
}

// visibleTo returns, by row, whether a caller may describe the topic. The result must not be modified.
func (t *topicTable) visibleTo(scope auth.Scope) []bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if visible, ok := t.visible[scope]; ok {
		return visible
	}
	visible := make([]bool, len(t.rows))
	for i, r := range t.rows {
		visible[i] = scope.Allows(access.Describe, access.Topic(r.name))
	}
	if len(t.visible) == maxIndexedScopes {
		clear(t.visible)
	}
	t.visible[scope] = visible
	return visible
}

// topicSize is the size of a topic in the object store, and together with the records that are not uploaded yet.
type topicSize struct{ bucket, retained int64 }

// sizes returns the size of each topic by row. A partition that its leader did not mention counts as uploaded.
func (t *topicTable) sizes(usage locate.UsageByShard) []topicSize {
	t.mu.Lock()
	defer t.mu.Unlock()
	sizes := make([]topicSize, len(t.rows))
	for i, bytes := range t.bucketBytes {
		sizes[i] = topicSize{bytes, bytes}
	}
	for id, u := range usage.ByPartition() { // both shards of a move may report a partition
		if p, ok := t.partitions[id]; ok {
			sizes[p.row].retained += u.RetainedBytes - p.bucketBytes
		}
	}
	return sizes
}
