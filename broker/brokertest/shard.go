package brokertest

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/streamhouse/streamhouse/broker/prefetch"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/shard/group"
	"github.com/streamhouse/streamhouse/storage/record"
	"github.com/streamhouse/streamhouse/storage/segment"
)

// Log is the log of one partition, shared by the replicas of a shard.
type Log struct {
	Batches []record.Batch
	Next    int64

	transactional bool // set by Cluster.Script
	uploaded      int64
	forgotten     bool // the partition has moved away
}

// Shard is a fake shard. It holds the records that its leader has stored and the high watermark of each replica.
type Shard struct {
	mu            sync.Mutex
	Logs          map[uint64]*Log
	LeaderID      string           // replica id, empty for none
	Term          uint64           // the leader's term on n1; 0 means 1
	Applied       map[string]int64 // high watermark of all partitions, by node; a missing node is caught up
	LocalLogStart map[string]int64 // first offset still in the log, by node
	changed       chan struct{}
	watchers      []chan<- struct{}
	AppendResults []func() error // results of the next appends, in order; a nil function or a nil result lets the append succeed
	Appends       [][]shard.AppendBatch
	Durable       []bool
	Committed     map[string][]group.Offset
	// Committer is the member that made the latest commit.
	Committer group.Committer
	Members   map[string]*group.Group // by group name
	// KafkaGroups is a real coordinator with an in-memory log. It does not share its groups with Members and Committed.
	KafkaGroups *group.Coordinator
	// GroupTopics maps each subscribed topic to its partition ids.
	GroupTopics   map[string][]uint64
	RejectReasons map[uint64]reason.Reason // rejects appends to a partition with the given reason
	// LeaseExpired makes the leader reject requests, although it still believes that it leads.
	LeaseExpired bool
	// Away holds the partitions that are leaving the shard, have left it, or are arriving.
	Away map[uint64]bool
	// TransferTargets lists the targets of requested leader transfers.
	TransferTargets []string
	// BeforeAppend is called at the start of each append, without holding the lock. It may be nil.
	BeforeAppend func(context.Context) error
	// AfterSearch is called after each search by timestamp, without holding the lock. It may be nil.
	AfterSearch func()
	// OnTransaction, if set, responds to RunTransaction and makes AwaitTransactions succeed.
	OnTransaction func(shard.TransactionRequest) error
	// OnFlush is called by each Flush on the leader, without holding the lock. It may be nil.
	OnFlush func(ctx context.Context, partitionID uint64, end int64) error
}

// NewShard returns an empty shard that is led by the given replica.
func NewShard(leader string) *Shard {
	return &Shard{
		Logs: make(map[uint64]*Log), LeaderID: leader, Applied: make(map[string]int64), LocalLogStart: make(map[string]int64),
		changed: make(chan struct{}), Committed: make(map[string][]group.Offset),
		Members: make(map[string]*group.Group), RejectReasons: make(map[uint64]reason.Reason), Away: make(map[uint64]bool),
	}
}

func (s *Shard) wakeLocked() {
	close(s.changed)
	s.changed = make(chan struct{})
	for _, ch := range s.watchers {
		select {
		case ch <- struct{}{}:
		default:
		}
	}
}

// Set runs f under the shard's lock, and then wakes all waiters.
func (s *Shard) Set(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
	s.wakeLocked()
}

// ReplicaOn returns the shard's replica on a node.
func (s *Shard) ReplicaOn(node string) *Replica { return &Replica{s, node} }

// Replica is one node's replica of a Shard.
type Replica struct {
	*Shard
	Node string
}

var _ routing.Replica = (*Replica)(nil)

// Leader implements routing.Replica.
func (r *Replica) Leader() (string, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.LeaderID, r.LeaderID != ""
}

// LedTerm implements routing.Replica.
func (r *Replica) LedTerm() uint64 {
	if id, _ := r.Leader(); fsm.NodeOf(id) != r.Node {
		return 0
	}
	return max(r.Term, 1)
}

// InSync implements routing.Replica. A replica with an entry in Applied is not in sync.
func (r *Replica) InSync() (ids []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.checkLocked() != nil {
		return nil
	}
	for _, node := range []string{"n1", "n2", "n3"} {
		if _, lagging := r.Applied[node]; !lagging || node == r.Node {
			ids = append(ids, node+"/r")
		}
	}
	return ids
}

// Watch implements routing.Replica.
func (r *Replica) Watch(_ []uint64, changed chan<- struct{}) (stop func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.watchers = append(r.watchers, changed)
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.watchers = slices.DeleteFunc(r.watchers, func(ch chan<- struct{}) bool { return ch == changed })
	}
}

// GroupCoordinator implements routing.Replica.
func (r *Replica) GroupCoordinator() *group.Coordinator { return r.KafkaGroups }

func (r *Replica) checkLocked() error {
	if fsm.NodeOf(r.LeaderID) != r.Node || r.LeaseExpired {
		return &shard.NotLeaderError{Leader: r.LeaderID}
	}
	return nil
}

// Append implements routing.Replica.
func (r *Replica) Append(ctx context.Context, batches []shard.AppendBatch, durable bool) ([]shard.AppendResult, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if r.BeforeAppend != nil {
		if err := r.BeforeAppend(ctx); err != nil {
			return nil, err
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.AppendResults) > 0 {
		result := r.AppendResults[0]
		r.AppendResults = r.AppendResults[1:]
		if result != nil {
			if err := result(); err != nil {
				return nil, err
			}
		}
	}
	if err := r.checkLocked(); err != nil {
		return nil, err
	}
	if err := r.checkHeldLocked(batches); err != nil {
		return nil, err
	}
	r.Appends = append(r.Appends, batches)
	r.Durable = append(r.Durable, durable)
	results := make([]shard.AppendResult, len(batches))
	for i, b := range batches {
		if rejectReason := r.RejectReasons[b.PartitionID]; rejectReason != reason.None {
			results[i].Reason = rejectReason
			continue
		}
		if end := r.highWatermarkLocked(b.PartitionID); b.ExpectedOffset != nil && *b.ExpectedOffset != end {
			results[i] = shard.AppendResult{Reason: reason.OffsetConflict, BaseOffset: end}
			continue
		}
		results[i].BaseOffset = r.storeLocked(b.PartitionID, b.Data)
	}
	r.wakeLocked()
	return results, nil
}

func (s *Shard) storeLocked(id uint64, b record.Batch) int64 {
	l := s.Logs[id]
	if l == nil {
		l = &Log{}
		s.Logs[id] = l
	}
	stored := append(record.Batch(nil), b...)
	stored.SetBaseOffset(l.Next)
	l.Batches = append(l.Batches, stored)
	l.Next = stored.NextOffset()
	return stored.BaseOffset()
}

// BeginAppend implements routing.Replica. It stores the batches immediately.
func (r *Replica) BeginAppend(ctx context.Context, batches []shard.AppendBatch, durable bool) (func(context.Context) ([]shard.AppendResult, error), error) {
	results, err := r.Append(context.WithoutCancel(ctx), batches, durable)
	if errors.Is(err, shard.ErrMoved) {
		return nil, err
	}
	return func(context.Context) ([]shard.AppendResult, error) { return results, err }, nil
}

// TransferLeadership implements routing.Replica. It records the request without changing the leader.
func (r *Replica) TransferLeadership(_ context.Context, replicaID string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.TransferTargets = append(r.TransferTargets, replicaID)
	return r.checkLocked()
}

// LeaderHighWatermark implements routing.Replica.
func (r *Replica) LeaderHighWatermark(id uint64) (int64, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.checkLocked(); err != nil {
		return 0, err
	}
	if r.Away[id] {
		return 0, shard.ErrMoved
	}
	return r.highWatermarkLocked(id), nil
}

func (r *Replica) highWatermarkLocked(id uint64) int64 {
	next := int64(0)
	if l := r.Logs[id]; l != nil {
		next = l.Next
	}
	if applied, ok := r.Applied[r.Node]; ok {
		return min(applied, next)
	}
	return next
}

// HighWatermark implements routing.Replica.
func (r *Replica) HighWatermark(id uint64) int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.highWatermarkLocked(id)
}

// CaughtUpIndex is the applied Raft index of a replica that is caught up.
const CaughtUpIndex = 7

// AppliedIndex implements routing.Replica.
func (r *Replica) AppliedIndex() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, lagging := r.Applied[r.Node]; lagging {
		return CaughtUpIndex - 1
	}
	return CaughtUpIndex
}

// WaitHighWatermark implements routing.Replica.
func (r *Replica) WaitHighWatermark(ctx context.Context, id uint64, atLeast int64) error {
	for {
		r.mu.Lock()
		reached, away, changed := r.highWatermarkLocked(id) >= atLeast, r.Away[id], r.changed
		r.mu.Unlock()
		if reached {
			return nil
		}
		if away {
			return shard.ErrMoved
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Read implements routing.Replica.
func (r *Replica) Read(_ context.Context, id uint64, offset int64, maxBytes int) ([]byte, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if offset < r.LocalLogStart[r.Node] || r.Logs[id] != nil && r.Logs[id].forgotten {
		return nil, shard.ErrBelowLocalLogStart
	}
	return readFrom(r.Logs[id], offset, r.highWatermarkLocked(id), maxBytes), nil
}

// LocalStart implements routing.Replica.
func (r *Replica) LocalStart(uint64) int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.LocalLogStart[r.Node]
}

// ReadShared implements routing.Replica.
func (r *Replica) ReadShared(id uint64, offset int64, maxBytes int) (found record.SharedBatches, ok bool) {
	data, err := r.Read(context.Background(), id, offset, maxBytes)
	if err != nil || len(data) == 0 {
		return found, false
	}
	return record.Share(data), true
}

func readFrom(l *Log, offset, end int64, maxBytes int) []byte {
	var out []byte
	for _, b := range l.Batches {
		if b.NextOffset() <= offset || b.BaseOffset() >= end {
			continue
		}
		if len(out) > 0 && len(out)+len(b) > maxBytes {
			break
		}
		out = append(out, b...)
	}
	return out
}

// FindTime implements routing.Replica.
func (r *Replica) FindTime(_ context.Context, id uint64, timestampMs int64) (offset, foundMs int64, found bool, err error) {
	if r.AfterSearch != nil {
		defer r.AfterSearch()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.Logs[id] == nil {
		return 0, 0, false, nil
	}
	return findTime(r.Logs[id], r.LocalLogStart[r.Node], timestampMs)
}

// findTime returns the first record whose timestamp is at least timestampMs, in the batches from offset start onward.
func findTime(l *Log, start, timestampMs int64) (offset, foundMs int64, found bool, err error) {
	for _, b := range l.Batches {
		if b.BaseOffset() < start {
			continue
		}
		for rec, err := range b.All() {
			if err != nil {
				return 0, 0, false, err
			}
			if rec.TimestampMs >= timestampMs {
				return rec.Offset, rec.TimestampMs, true, nil
			}
		}
	}
	return 0, 0, false, nil
}

// RunGroup implements routing.Replica.
func (r *Replica) RunGroup(_ context.Context, cmd group.Command) (group.Result, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.checkLocked(); err != nil {
		return group.Result{}, err
	}
	g := r.Members[cmd.Group]
	switch {
	case cmd.Heartbeat != nil:
		if g == nil {
			g = &group.Group{}
			r.Members[cmd.Group] = g
		}
		h := *cmd.Heartbeat
		h.Topics = r.GroupTopics
		return g.Heartbeat(h)
	case g == nil:
		return group.Result{}, group.ErrNoGroup
	case cmd.Leave != nil:
		_, err := g.Leave(cmd.Leave.MemberID, cmd.Leave.Epoch, cmd.Leave.Temporary)
		return group.Result{}, err
	default:
		delete(r.Members, cmd.Group)
		return group.Result{}, nil
	}
}

// Groups implements routing.Replica.
func (r *Replica) Groups(_ context.Context, names []string) ([]group.NamedState, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.checkLocked(); err != nil {
		return nil, err
	}
	var out []group.NamedState
	for _, name := range slices.Sorted(maps.Keys(r.Members)) {
		if len(names) == 0 || slices.Contains(names, name) {
			out = append(out, group.NamedState{Name: name, State: r.Members[name].State()})
		}
	}
	return out, nil
}

// AppliedProgress implements routing.Replica.
func (r *Replica) AppliedProgress() []group.Progress {
	r.mu.Lock()
	defer r.mu.Unlock()
	var out []group.Progress
	for name, offsets := range r.Committed {
		for _, o := range offsets {
			out = append(out, group.Progress{Group: name, PartitionID: o.PartitionID, Committed: o.Offset})
		}
	}
	return out
}

// CommitOffsets implements routing.Replica.
func (r *Replica) CommitOffsets(_ context.Context, group string, committer group.Committer, offsets []group.Offset) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.checkLocked(); err != nil {
		return err
	}
	r.Committed[group], r.Committer = append(r.Committed[group], offsets...), committer
	return nil
}

// Offsets implements routing.Replica.
func (r *Replica) Offsets(_ context.Context, name string, ids []uint64) ([]group.Offset, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.checkLocked(); err != nil {
		return nil, err
	}
	var out []group.Offset
	for _, o := range r.Committed[name] {
		if len(ids) == 0 || slices.Contains(ids, o.PartitionID) {
			out = append(out, o)
		}
	}
	return out, nil
}

// History is a fake object store that holds the batches of each object.
type History struct {
	mu    sync.Mutex
	Logs  map[string]*Log
	Errs  map[string]error
	Reads int
	// Indexes holds the lists of transactions of each object.
	Indexes map[string]segment.Lists
	// Hangs makes reads block until their context is done.
	Hangs bool
}

// Read implements fetch.History.
func (h *History) Read(ctx context.Context, req prefetch.Request) ([]byte, error) {
	s, offset, maxBytes := req.Segment, req.Offset, req.MaxBytes
	if h.Hangs {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.Reads++
	if err := h.Errs[s.Object]; err != nil {
		return nil, err
	}
	return readFrom(h.Logs[s.Object], offset, s.EndOffset, maxBytes), nil
}

// Prepare implements fetch.History. All reads are ready unless the store hangs.
func (h *History) Prepare(_ context.Context, reqs []prefetch.Request, _ int) []bool {
	return slices.Repeat([]bool{!h.Hangs}, len(reqs))
}

// SkipOlder implements fetch.History, with an index entry for each batch.
func (h *History) SkipOlder(_ context.Context, _ uint64, s *fsm.Segment, offset, timestampMs int64) (int64, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, b := range h.Logs[s.Object].Batches {
		if b.NextOffset() > offset && b.MaxTimestamp() >= timestampMs {
			return max(offset, b.BaseOffset()), h.Errs[s.Object]
		}
	}
	return s.EndOffset, h.Errs[s.Object]
}

// FindTime implements fetch.History.
func (h *History) FindTime(_ context.Context, _ uint64, s *fsm.Segment, timestampMs int64) (int64, int64, bool, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if err := h.Errs[s.Object]; err != nil {
		return 0, 0, false, err
	}
	return findTime(h.Logs[s.Object], 0, timestampMs)
}
