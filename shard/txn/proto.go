package txn

import (
	"fmt"
	"maps"
	"slices"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/shard/hosted"
)

// Proto converts the producer to its form in the log. It returns nil for NoProducer.
func (p Producer) Proto() *metav1.TransactionProducer {
	if p == NoProducer {
		return nil
	}
	return &metav1.TransactionProducer{Id: p.ID, Epoch: int32(p.Epoch)}
}

// ProducerFromProto is the inverse of Producer.Proto.
func ProducerFromProto(in *metav1.TransactionProducer) Producer {
	if in == nil {
		return NoProducer
	}
	return Producer{ID: in.GetId(), Epoch: int16(in.GetEpoch())}
}

// Proto converts the reference to its form in the log.
func (r Ref) Proto() *metav1.TransactionRef {
	return &metav1.TransactionRef{TransactionalId: r.ID, Producer: r.Producer.Proto(), Number: r.Number}
}

// RefFromProto is the inverse of Ref.Proto.
func RefFromProto(in *metav1.TransactionRef) Ref {
	return Ref{ID: in.GetTransactionalId(), Name: Name{Producer: ProducerFromProto(in.GetProducer()), Number: in.GetNumber()}}
}

func participantsToProto(p Participants) *metav1.TransactionParticipants {
	return &metav1.TransactionParticipants{PartitionIds: p.Partitions, Groups: p.Groups}
}

func participantsFromProto(in *metav1.TransactionParticipants) Participants {
	return NewParticipants(in.GetPartitionIds(), in.GetGroups())
}

// Proto converts the marker to its form in the log.
func (m *Marker) Proto() *metav1.TransactionMarker {
	return &metav1.TransactionMarker{Transaction: m.Ref.Proto(), Commit: m.Commit, Participants: participantsToProto(m.Participants)}
}

// MarkerFromProto is the inverse of Marker.Proto.
func MarkerFromProto(in *metav1.TransactionMarker) Marker {
	return Marker{Ref: RefFromProto(in.GetTransaction()), Commit: in.GetCommit(), Participants: participantsFromProto(in.GetParticipants())}
}

// Proto converts the command to its form in the log.
func (c *Command) Proto() *metav1.TransactionCommand {
	out := &metav1.TransactionCommand{
		Op: int32(c.Op), Transaction: c.Ref.Proto(), Commit: c.Commit, BumpEpoch: c.BumpEpoch, TimeoutMs: c.TimeoutMs,
		NewProducerId: c.NewProducerID, Participants: participantsToProto(c.Participants), UsedMs: c.UsedMs,
	}
	for _, n := range c.Delivered {
		out.Delivered = append(out.Delivered, Ref{Name: n}.Proto())
	}
	return out
}

// CommandFromProto is the inverse of Command.Proto. It fails if the operation is unknown.
func CommandFromProto(in *metav1.TransactionCommand) (Command, error) {
	c := Command{
		Op: Op(in.GetOp()), Ref: RefFromProto(in.GetTransaction()), Commit: in.GetCommit(), BumpEpoch: in.GetBumpEpoch(), TimeoutMs: in.GetTimeoutMs(),
		NewProducerID: in.GetNewProducerId(), Participants: participantsFromProto(in.GetParticipants()), UsedMs: in.GetUsedMs(),
	}
	if c.Op < OpInit || c.Op > OpExpect {
		return Command{}, fmt.Errorf("unknown transaction operation %d", c.Op)
	}
	for _, ref := range in.GetDelivered() {
		c.Delivered = append(c.Delivered, RefFromProto(ref).Name)
	}
	return c, nil
}

func decisionToProto(d *Decision) *metav1.TransactionDecision {
	if d.Cause == 0 {
		return nil
	}
	return &metav1.TransactionDecision{Marker: d.Proto(), Cause: int32(d.Cause), TimeMs: d.TimeMs, Next: d.Next.Proto()}
}

func decisionFromProto(in *metav1.TransactionDecision) Decision {
	if in == nil {
		return Decision{}
	}
	return Decision{Marker: MarkerFromProto(in.GetMarker()), Cause: Cause(in.GetCause()), TimeMs: in.GetTimeMs(), Next: ProducerFromProto(in.GetNext())}
}

// Proto converts the state to its form in a snapshot.
func (s *State) Proto() *metav1.ShardTransactionalId {
	out := &metav1.ShardTransactionalId{
		Current: s.Ref.Proto(), Previous: s.Previous.Proto(), TimeoutMs: s.TimeoutMs, UsedMs: s.UsedMs, StartedMs: s.StartedMs, Last: decisionToProto(&s.Last),
	}
	if s.Open {
		out.Open = participantsToProto(s.Participants)
	}
	for i := range s.Undelivered {
		out.Undelivered = append(out.Undelivered, decisionToProto(&s.Undelivered[i]))
	}
	return out
}

// StateFromProto is the inverse of State.Proto.
func StateFromProto(in *metav1.ShardTransactionalId) State {
	s := State{
		Ref: RefFromProto(in.GetCurrent()), Previous: ProducerFromProto(in.GetPrevious()), TimeoutMs: in.GetTimeoutMs(), UsedMs: in.GetUsedMs(),
		Open: in.GetOpen() != nil, Participants: participantsFromProto(in.GetOpen()), StartedMs: in.GetStartedMs(), Last: decisionFromProto(in.GetLast()),
	}
	for _, d := range in.GetUndelivered() {
		s.Undelivered = append(s.Undelivered, decisionFromProto(d))
	}
	return s
}

// Items implements hosted.Machine. The items are sorted by transactional id.
func (r *Registry) Items(p *hosted.Part) []*metav1.ShardSnapshotItem {
	if p != nil {
		part := NewRegistry()
		part.include(r, p)
		return part.Items(nil)
	}
	items := make([]*metav1.ShardSnapshotItem, 0, len(r.ids))
	for _, id := range slices.Sorted(maps.Keys(r.ids)) {
		items = append(items, &metav1.ShardSnapshotItem{Item: &metav1.ShardSnapshotItem_TransactionalId{TransactionalId: r.ids[id].Proto()}})
	}
	if r.fencedBelow > 0 {
		evicted := &metav1.ShardTransactionalId{FencedBelow: r.fencedBelow}
		items = append(items, &metav1.ShardSnapshotItem{Item: &metav1.ShardSnapshotItem_TransactionalId{TransactionalId: evicted}})
	}
	return items
}

// Restore implements hosted.Machine.
func (r *Registry) Restore(item *metav1.ShardSnapshotItem) (ok bool, err error) {
	if item.GetTransactionalId() == nil {
		return false, nil
	}
	return true, r.restoreID(item.GetTransactionalId())
}

func (r *Registry) restoreID(item *metav1.ShardTransactionalId) error {
	if item.GetFencedBelow() > 0 {
		r.fencedBelow = item.GetFencedBelow()
		return nil
	}
	s := StateFromProto(item)
	if err := ValidateID(s.ID); err != nil {
		return fmt.Errorf("invalid transactional id: %w", err)
	}
	if r.ids[s.ID] != nil {
		return fmt.Errorf("transactional id %q appears twice", s.ID)
	}
	if s.Last.ID == s.ID {
		s.Last.ID = s.ID // share the memory of the two strings
	}
	r.add(&s)
	return nil
}
