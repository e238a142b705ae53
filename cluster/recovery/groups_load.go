package recovery

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/object"
)

// Backups are written by shard, but slots move, and the metadata backup may have missed a move. The newest offsets of a
// slot can therefore be in the backups of any shard, including one that is retired or that the metadata does not know.
// Each backup has the custody of the slots that have moved to or from its shard. Within a recovery epoch, move ids only
// increase, so they order the copies of a slot.

// ParseGroups returns the offset and slot items in a backup of a shard. An error means that the backup is corrupt.
type ParseGroups func(shard uint32, data []byte) ([]*metav1.ShardSnapshotItem, error)

// SavedSlot is the newest saved copy of a slot.
type SavedSlot struct {
	// Offsets are snapshot items.
	Offsets []*metav1.ShardSnapshotItem
	// EpochStarts holds the initial metadata of each recovery epoch after the backup, oldest first. The caller needs the
	// end offsets at which each epoch started, because later offsets may have been reassigned to different records. An
	// element is nil if that metadata is corrupt or missing.
	EpochStarts []*fsm.View
}

// Load returns the newest copies of slots that predate the view's recovery, in the order of the slots. It omits slots
// without offsets. If a backup is corrupt, Load falls back to older ones.
func (g *GroupBackups) Load(ctx context.Context, view *fsm.View, slots []uint32, parse ParseGroups) ([]SavedSlot, error) {
	byEpoch, err := g.list(ctx, view.ClusterID())
	if err != nil {
		return nil, err
	}
	epochs := slices.DeleteFunc(slices.Sorted(maps.Keys(byEpoch)), func(epoch string) bool { return epoch >= epochOf(view.RecoveryID()) })
	starts := epochStarts{g: g, view: view, read: make(map[string]*fsm.View)}
	var found [fsm.GroupSlots]SavedSlot
	for i := len(epochs) - 1; i >= 0 && len(slots) > 0; i-- {
		s, err := g.search(ctx, byEpoch[epochs[i]], slots, parse)
		if err != nil {
			return nil, err
		}
		if len(s.readable) == 0 {
			continue
		}
		later, err := starts.after(ctx, epochs[i])
		if err != nil {
			return nil, err
		}
		for slot, c := range s.newest {
			found[slot] = SavedSlot{Offsets: c.offsets, EpochStarts: later}
		}
		slots = slices.DeleteFunc(slices.Clone(slots), func(slot uint32) bool { return s.newest[slot] != nil })
		if i == 0 || len(slots) == 0 {
			break
		}
		// A slot that has never moved is empty if its shard has saved no offsets for it. An earlier epoch must not bring
		// back offsets that were deleted since.
		layout, err := starts.of(ctx, epochs[i])
		if err != nil {
			return nil, err
		}
		if layout == nil {
			layout = view
		}
		slots = slices.DeleteFunc(slots, func(slot uint32) bool {
			shard, _ := layout.SlotShard(slot)
			return s.readable[shard]
		})
	}
	return slices.DeleteFunc(found[:], func(s SavedSlot) bool { return len(s.Offsets) == 0 }), nil
}

// HasNewest reports whether a shard's backups have the newest copy of any of the slots. For a slot that has left the
// shard, that is so until a later owner has saved it.
func (g *GroupBackups) HasNewest(ctx context.Context, view *fsm.View, shard uint32, slots []uint32, parse ParseGroups) (bool, error) {
	byEpoch, err := g.list(ctx, view.ClusterID())
	if err != nil {
		return false, err
	}
	s, err := g.search(ctx, byEpoch[epochOf(view.RecoveryID())], slots, parse)
	if err != nil {
		return false, err
	}
	return slices.ContainsFunc(slots, func(slot uint32) bool { return s.newest[slot] != nil && s.newest[slot].shard == shard }), nil
}

// epochBackups holds the backups of one recovery epoch by shard, oldest first.
type epochBackups map[uint32][]backup

// list returns the backups of all shards by recovery epoch.
func (g *GroupBackups) list(ctx context.Context, clusterID string) (map[string]epochBackups, error) {
	byEpoch, root := make(map[string]epochBackups), allGroupsPrefix(clusterID)
	err := object.Walk(ctx, g.Bucket, root, func(a object.Attributes) error {
		digits, _, _ := strings.Cut(strings.TrimPrefix(a.Name, root), "/")
		number, _ := strconv.ParseUint(digits, 10, 32) // parsePosition rejects the name if the number is invalid
		shard := uint32(number)
		if p, ok := parsePosition(groupsPrefix(clusterID, shard), a.Name); ok {
			if byEpoch[p.epoch] == nil {
				byEpoch[p.epoch] = make(epochBackups)
			}
			byEpoch[p.epoch][shard] = append(byEpoch[p.epoch][shard], backup{p, a})
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("list %s: %w", root, err)
	}
	for _, byShard := range byEpoch {
		for _, all := range byShard {
			slices.SortFunc(all, backup.compare)
		}
	}
	return byEpoch, nil
}

// slotCopy is what one backup says about a slot. custody is nil if the slot has not moved to or from the shard.
type slotCopy struct {
	shard   uint32
	custody *metav1.ShardCustody
	offsets []*metav1.ShardSnapshotItem
}

// absent reports whether the backup was written while another shard had the slot's offsets.
func (c *slotCopy) absent() bool {
	phase := c.custody.GetPhase()
	return phase == metav1.ShardPhase_SHARD_PHASE_ARRIVING || phase == metav1.ShardPhase_SHARD_PHASE_GONE
}

// newerThan reports whether c is from a later move than other, or from after the outcome of the same move.
func (c *slotCopy) newerThan(other *slotCopy) bool {
	const leaving = metav1.ShardPhase_SHARD_PHASE_LEAVING
	if c.custody.GetMove() != other.custody.GetMove() {
		return c.custody.GetMove() > other.custody.GetMove()
	}
	return other.custody.GetPhase() == leaving && c.custody.GetPhase() != leaving
}

// slotSearch finds the newest copies of slots in the backups of one recovery epoch.
type slotSearch struct {
	*GroupBackups
	slots []uint32
	parse ParseGroups
	// unread holds the backups that have not been read.
	unread epochBackups
	newest map[uint32]*slotCopy // by slot
	// readable holds the shards with a backup that is not corrupt.
	readable map[uint32]bool
	// absent holds, by shard and slot, the move that took a slot from the oldest backup that has been read.
	absent map[uint32]map[uint32]uint64
}

// search reads the newest backup of each shard. It reads older ones only for a slot that has left a shard and that no
// later owner has saved.
func (g *GroupBackups) search(ctx context.Context, backups epochBackups, slots []uint32, parse ParseGroups) (*slotSearch, error) {
	s := &slotSearch{
		GroupBackups: g, slots: slots, parse: parse, unread: backups,
		newest: make(map[uint32]*slotCopy), readable: make(map[uint32]bool), absent: make(map[uint32]map[uint32]uint64),
	}
	shards := slices.Sorted(maps.Keys(backups))
	for _, wanted := range []func(shard uint32) bool{func(shard uint32) bool { return !s.readable[shard] }, s.mayHaveNewer} {
		for _, shard := range shards {
			for len(s.unread[shard]) > 0 && wanted(shard) {
				if err := s.readNext(ctx, shard); err != nil {
					return nil, err
				}
			}
		}
	}
	return s, nil
}

// mayHaveNewer reports whether the unread backups of a shard may have a newer copy of a slot than has been found.
func (s *slotSearch) mayHaveNewer(shard uint32) bool {
	for slot, move := range s.absent[shard] {
		if c := s.newest[slot]; c == nil || c.custody.GetMove() < move {
			return true
		}
	}
	return false
}

// readNext reads the newest unread backup of a shard. It fails only if the object store does.
func (s *slotSearch) readNext(ctx context.Context, shard uint32) error {
	last := len(s.unread[shard]) - 1
	name := s.unread[shard][last].Name
	s.unread[shard] = s.unread[shard][:last]
	data, err := get(ctx, s.Bucket, name, maxMetaBytes)
	if err != nil && !isUnusable(err) {
		return err
	}
	var items []*metav1.ShardSnapshotItem
	if err == nil {
		items, err = s.parse(shard, data)
	} else if s.readable[shard] {
		return nil // its shard has pruned it since the listing
	}
	if err != nil {
		s.logError("consumer group backup is corrupt; falling back to an older one, so groups may consume records again",
			"object", name, "shard", shard, "error", err)
		return nil
	}
	s.readable[shard], s.absent[shard] = true, make(map[uint32]uint64)
	copies := splitBySlot(shard, items)
	for _, slot := range s.slots {
		switch c := copies[slot]; {
		case c == nil:
		case c.absent():
			s.absent[shard][slot] = c.custody.GetMove()
		case s.newest[slot] == nil || c.newerThan(s.newest[slot]):
			s.newest[slot] = c
		}
	}
	return nil
}

func splitBySlot(shard uint32, items []*metav1.ShardSnapshotItem) map[uint32]*slotCopy {
	copies := make(map[uint32]*slotCopy)
	copyOf := func(slot uint32) *slotCopy {
		if copies[slot] == nil {
			copies[slot] = &slotCopy{shard: shard}
		}
		return copies[slot]
	}
	for _, item := range items {
		if slot := item.GetSlot(); slot != nil {
			copyOf(slot.GetSlot()).custody = slot.GetCustody()
		} else if o := item.GetGroupOffset(); o != nil {
			c := copyOf(fsm.SlotOf(o.GetGroup()))
			c.offsets = append(c.offsets, item)
		}
	}
	return copies
}

// epochStarts reads the initial metadata of recovery epochs, each at most once.
type epochStarts struct {
	g    *GroupBackups
	view *fsm.View
	read map[string]*fsm.View
}

// after returns the initial metadata of each recovery epoch after the given one, up to and including the current one.
func (e *epochStarts) after(ctx context.Context, epoch string) (initial []*fsm.View, err error) {
	recoveries, err := readEpochs(ctx, e.g.Bucket, e.view.ClusterID())
	if err != nil {
		return nil, err
	}
	ids := slices.DeleteFunc(recoveries.allClaimed, func(id string) bool { return id <= epoch || id >= e.view.RecoveryID() })
	for _, id := range append(ids, e.view.RecoveryID()) {
		v, err := e.of(ctx, id)
		if err != nil {
			return nil, err
		}
		initial = append(initial, v)
	}
	return initial, nil
}

// of returns the initial metadata of a recovery epoch, or nil if it is corrupt or missing.
func (e *epochStarts) of(ctx context.Context, id string) (*fsm.View, error) {
	if v, ok := e.read[id]; ok {
		return v, nil
	}
	v, err := readView(ctx, e.g.Bucket, recoveryName(e.view.ClusterID(), id))
	if err != nil && !isUnusable(err) {
		return nil, err
	}
	if err != nil {
		e.g.logError("initial metadata of a recovery is corrupt or missing; consumer groups with older offsets will consume all records again",
			"recovery", id, "error", err)
	}
	e.read[id] = v
	return v, nil
}
