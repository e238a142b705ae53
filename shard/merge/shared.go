package merge

import (
	"math"

	"github.com/streamhouse/streamhouse/fsm"
)

// A partition leaves its segments in place when it moves, so an object can hold segments of several shards. The segments
// of other shards are not dead. If they counted as dead, a move would make both shards rewrite their history.

// sharedObject is the usage of an object by all shards.
type sharedObject struct {
	objectUsage

	// firstShard is the lowest number of the shards that use the object.
	firstShard uint32
}

// findSharedObjects sets objectUsage.shared for the objects of the surveyed shards that other shards use too.
func findSharedObjects(view *fsm.View, shards map[uint32]*Shard) {
	if view.LastMoveID() == 0 && view.RecoveryID() == "" { // a recovery may have lost the record of earlier moves
		return
	}
	all := make(map[string]*sharedObject)
	for _, s := range shards {
		for name := range s.objects {
			all[name] = &sharedObject{objectUsage{name: name, firstIndexPosition: math.MaxInt64}, math.MaxUint32}
		}
	}
	for t := range view.StoredTopics() {
		for _, id := range t.PartitionIDs {
			p, ok := view.Partition(id)
			if !ok {
				continue
			}
			for i := range p.Segments {
				if o := all[p.Segments[i].Object]; o != nil {
					o.count(t.Name, p, &p.Segments[i])
					o.firstShard = min(o.firstShard, p.Shard)
				}
			}
		}
	}
	for _, s := range shards {
		for name, o := range s.objects {
			if whole := all[name]; whole.listedBytes() > o.listedBytes() {
				o.shared = whole
			}
		}
	}
}

// measureShare gives a shard the share of an object's live and dead bytes that its segments have among the listed ones.
// Every share of an object with dead bytes has some, because the object is deleted only after all shards have left it.
func (o *objectUsage) measureShare(view *fsm.View, nowMs int64) {
	whole := o.shared.objectUsage
	whole.measure(view, nowMs)
	share := float64(o.listedBytes()) / float64(whole.listedBytes())
	o.deadBytes, o.deadSinceMs = int64(math.Ceil(share*float64(whole.deadBytes))), whole.deadSinceMs
	o.bytes = o.deadBytes + int64(math.Round(share*float64(whole.bytes-whole.deadBytes)))
}

func (o *objectUsage) listedBytes() int64 { return o.dataBytes + o.overheadBytes }
