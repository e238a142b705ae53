package shard

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/shard/slots"
	"github.com/streamhouse/streamhouse/shard/txn"
)

const (
	// maxPageBytes limits a TransactionPage. A page exceeds it by at most its last transactional id.
	maxPageBytes = 1 << 20
	// idBytes and participantBytes estimate the encoded sizes of an id and of a participant, without their names.
	idBytes, participantBytes = 96, 32
)

// TransactionQuery selects the transactional ids that a shard coordinates or has open parts of.
type TransactionQuery struct {
	// ID selects one id, whether it is idle or not. If it is empty, After selects the ids that sort after it.
	ID, After string
	// Idle includes the ids without an open transaction or undelivered markers.
	Idle bool
	// MaxBytes lowers the size limit of the page, unless it is 0.
	MaxBytes int
}

// ListedPart is an open part in a TransactionPage.
type ListedPart struct {
	Part
	// Blocking is set for the oldest part of a partition, which starts at the last stable offset, and for every part in
	// a consumer group.
	Blocking bool
}

// TransactionPage holds everything that a shard knows about a range of transactional ids. Both lists are sorted by id.
type TransactionPage struct {
	States []txn.State
	Parts  []ListedPart
	// Through is the last id of the range if more ids follow. It is empty on the last page.
	Through string
}

// Transactions returns the first page of the selected transactional ids. It fails unless this replica is the leader.
func (s *Shard) Transactions(ctx context.Context, q TransactionQuery) (TransactionPage, error) {
	// A query for one id fails only if the slot of that id is moving.
	if err := s.transactions.AwaitSettled(ctx); err != nil && q.ID == "" {
		return TransactionPage{}, err
	}
	states, err := s.coordinatedStates(q)
	if err != nil {
		return TransactionPage{}, err
	}
	return newTransactionPage(q, states, s.OpenParts(nil)), nil
}

func (s *Shard) coordinatedStates(q TransactionQuery) ([]txn.State, error) {
	if q.ID == "" {
		return s.transactions.List(!q.Idle)
	}
	state, err := s.transactions.Describe(q.ID)
	// Every shard is asked for its parts of the id, including those that have coordinated it in the past.
	if errors.Is(err, txn.ErrNotFound) || errors.Is(err, slots.ErrMoved) && s.slotTable()[fsm.SlotOf(txn.RoutingKey(q.ID))].Phase == gone {
		return nil, nil
	}
	return []txn.State{state}, err
}

// newTransactionPage returns the first page of a query. parts must be in the order of OpenParts.
func newTransactionPage(q TransactionQuery, states []txn.State, parts []Part) (page TransactionPage) {
	selected := func(id string) bool { return id == q.ID || q.ID == "" && id > q.After }
	statesByID, partsByID, sizes := make(map[string]*txn.State), make(map[string][]ListedPart), make(map[string]int)
	for i := range states {
		if st := &states[i]; selected(st.ID) {
			statesByID[st.ID], sizes[st.ID] = st, stateBytes(st)
		}
	}
	for i, p := range parts {
		if selected(p.ID) {
			blocking := p.Group != "" || i == 0 || parts[i-1].PartitionID != p.PartitionID
			partsByID[p.ID] = append(partsByID[p.ID], ListedPart{Part: p, Blocking: blocking})
			sizes[p.ID] += participantBytes + len(p.Group)
		}
	}
	left := maxPageBytes
	if q.MaxBytes > 0 {
		left = min(left, q.MaxBytes)
	}
	ids := slices.Sorted(maps.Keys(sizes))
	for i, id := range ids {
		if st := statesByID[id]; st != nil {
			page.States = append(page.States, *st)
		}
		page.Parts = append(page.Parts, partsByID[id]...)
		if left -= idBytes + len(id) + sizes[id]; left <= 0 && i < len(ids)-1 {
			page.Through = id
			break
		}
	}
	return page
}

// stateBytes estimates the encoded size of a state's participants and decisions. Every decision repeats the id.
func stateBytes(s *txn.State) (n int) {
	add := func(p txn.Participants) {
		n += len(s.ID) + participantBytes*p.Len()
		for _, name := range p.Groups {
			n += len(name)
		}
	}
	add(s.Participants)
	for i := range s.Undelivered {
		add(s.Undelivered[i].Participants)
	}
	return n
}
