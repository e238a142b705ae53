package kafka

import (
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// maxSessions limits the fetch sessions on a node. A consumer without a session lists all its partitions in every
	// request.
	maxSessions = 1000
	// maxSessionBytes limits the memory of all sessions, because a client may list arbitrary topics. A partition uses
	// about sessionPartitionBytes plus the length of its topic name.
	maxSessionBytes       = 64 << 20
	sessionPartitionBytes = 256
	// sessionIdleTimeout is how long a session must be idle before it can be evicted.
	sessionIdleTimeout = 2 * time.Minute
	// sessionlessEpoch is the epoch of a request that uses no session. It also closes the session that the request
	// names.
	sessionlessEpoch = -1
)

// partitionKey identifies a partition as the client does, by either topic name or topic id.
type partitionKey struct {
	topic  string
	id     [16]byte
	number int32
}

// sessionCache holds the fetch sessions of a node (KIP-227). A session remembers the partitions that a consumer reads,
// so that requests and responses contain only the partitions that changed. It is safe for concurrent use.
type sessionCache struct {
	mu       sync.Mutex
	sessions map[int32]*fetchSession // guarded by mu
	bytes    int                     // guarded by mu; the total size of all sessions
}

// fetchSession belongs to one consumer, which normally sends one request at a time.
type fetchSession struct {
	id int32
	// usesTopicIDs is set if the session identifies topics by id.
	usesTopicIDs bool
	// bytes is guarded by sessionCache.mu.
	bytes int

	mu       sync.Mutex // guards the fields below
	epoch    int32
	lastUsed time.Time
	// partitions is in read order. For fairness, a partition that returned records moves to the end.
	partitions      []*sessionPartition
	partitionsByKey map[partitionKey]*sessionPartition
}

// sessionPartition is a partition of a session, with the offsets that were last sent to the client.
type sessionPartition struct {
	partitionKey
	kmsg.FetchRequestTopicPartition

	highWatermark, lastStableOffset, logStartOffset int64
	served                                          bool // scratch flag for fetchSession.record
}

func newSessionCache() *sessionCache { return &sessionCache{sessions: make(map[int32]*fetchSession)} }

// apply creates or updates the session of a request, and returns the session or an error code. The session is nil if
// the request is served without one.
func (s *sessionCache) apply(r *kmsg.FetchRequest) (*fetchSession, int16) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	if r.SessionEpoch == 0 || r.SessionEpoch == sessionlessEpoch {
		s.removeLocked(r.SessionID)
		if r.SessionEpoch == sessionlessEpoch || !s.ensureCapacityLocked(now, 1, r) {
			return nil, 0
		}
		ss := &fetchSession{id: s.newIDLocked(), usesTopicIDs: r.Version >= 13, partitionsByKey: make(map[partitionKey]*sessionPartition)}
		s.sessions[ss.id] = ss
		ss.update(r, now)
		s.bytes += ss.bytes
		return ss, 0
	}
	if !s.ensureCapacityLocked(now, 0, r) {
		s.removeLocked(r.SessionID)
	}
	ss := s.sessions[r.SessionID]
	if ss == nil {
		return nil, codeFetchSessionNotFound
	}
	if ss.usesTopicIDs != (r.Version >= 13) {
		return nil, codeFetchSessionTopicID
	}
	before := ss.bytes
	if !ss.update(r, now) {
		return nil, codeInvalidSessionEpoch
	}
	s.bytes += ss.bytes - before
	if ss.bytes == 0 { // the session has no partitions left
		s.removeLocked(ss.id)
		return nil, 0
	}
	return ss, 0
}

// ensureCapacityLocked evicts idle sessions until the cache has capacity for newSessions more sessions and for the
// partitions of r. It reports whether it succeeded.
func (s *sessionCache) ensureCapacityLocked(now time.Time, newSessions int, r *kmsg.FetchRequest) bool {
	bytes := 0
	for i := range r.Topics {
		bytes += len(r.Topics[i].Partitions) * (sessionPartitionBytes + len(r.Topics[i].Topic))
	}
	fits := func() bool { return len(s.sessions)+newSessions <= maxSessions && s.bytes+bytes <= maxSessionBytes }
	for id, ss := range s.sessions {
		if fits() {
			break
		}
		if now.Sub(ss.lastUse()) > sessionIdleTimeout {
			s.removeLocked(id)
		}
	}
	return fits()
}

func (s *sessionCache) removeLocked(id int32) {
	if ss := s.sessions[id]; ss != nil {
		s.bytes -= ss.bytes
		delete(s.sessions, id)
	}
}

func (s *sessionCache) newIDLocked() int32 {
	for {
		id := rand.Int32N(math.MaxInt32-1) + 1
		if s.sessions[id] == nil {
			return id
		}
	}
}

func (ss *fetchSession) lastUse() time.Time {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	return ss.lastUsed
}

// update applies the changes of a request. It returns false and changes nothing if the request's epoch is not the
// expected one.
func (ss *fetchSession) update(r *kmsg.FetchRequest, now time.Time) bool {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	if ss.epoch != r.SessionEpoch {
		return false
	}
	ss.lastUsed = now
	if ss.epoch++; ss.epoch < 0 {
		ss.epoch = 1
	}
	for i := range r.Topics {
		t := &r.Topics[i]
		for _, p := range t.Partitions {
			key := partitionKey{t.Topic, t.TopicID, p.Partition}
			if known := ss.partitionsByKey[key]; known != nil {
				known.FetchRequestTopicPartition = p
				continue
			}
			ss.partitionsByKey[key] = &sessionPartition{partitionKey: key, FetchRequestTopicPartition: p, highWatermark: -1, logStartOffset: -1}
			ss.partitions = append(ss.partitions, ss.partitionsByKey[key])
			ss.bytes += sessionPartitionBytes + len(key.topic)
		}
	}
	for _, t := range r.ForgottenTopics {
		for _, number := range t.Partitions {
			if key := (partitionKey{t.Topic, t.TopicID, number}); ss.partitionsByKey[key] != nil {
				delete(ss.partitionsByKey, key)
				ss.bytes -= sessionPartitionBytes + len(key.topic)
			}
		}
	}
	if len(ss.partitionsByKey) < len(ss.partitions) {
		ss.partitions = slices.DeleteFunc(ss.partitions, func(p *sessionPartition) bool { return ss.partitionsByKey[p.partitionKey] == nil })
	}
	return true
}

// topics returns all partitions of the session in the form of a full fetch request.
func (ss *fetchSession) topics() []kmsg.FetchRequestTopic {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	var out []kmsg.FetchRequestTopic
	for _, p := range ss.partitions {
		if n := len(out); n == 0 || out[n-1].Topic != p.topic || out[n-1].TopicID != p.id {
			t := kmsg.NewFetchRequestTopic()
			t.Topic, t.TopicID = p.topic, p.id
			out = append(out, t)
		}
		last := &out[len(out)-1]
		last.Partitions = append(last.Partitions, p.FetchRequestTopicPartition)
	}
	return out
}

// record saves the offsets that a response sends to the client, and returns the topics to send. An incremental response
// omits the partitions that have not changed.
func (ss *fetchSession) record(topics []kmsg.FetchResponseTopic, incremental bool) []kmsg.FetchResponseTopic {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	var served []*sessionPartition
	for i := range topics {
		t := &topics[i]
		t.Partitions = slices.DeleteFunc(t.Partitions, func(p kmsg.FetchResponseTopicPartition) bool {
			known := ss.partitionsByKey[partitionKey{t.Topic, t.TopicID, p.Partition}]
			if known == nil {
				return false
			}
			unchanged := p.ErrorCode == 0 && len(p.RecordBatches) == 0 && p.PreferredReadReplica < 0 && p.DivergingEpoch.Epoch < 0 &&
				known.highWatermark == p.HighWatermark && known.lastStableOffset == p.LastStableOffset && known.logStartOffset == p.LogStartOffset
			known.highWatermark, known.lastStableOffset, known.logStartOffset = p.HighWatermark, p.LastStableOffset, p.LogStartOffset
			if p.ErrorCode != 0 {
				known.highWatermark = -1 // keep including the partition until the error clears
			}
			if len(p.RecordBatches) > 0 {
				known.served, served = true, append(served, known)
			}
			return unchanged && incremental
		})
	}
	if len(served) > 0 {
		ss.partitions = slices.DeleteFunc(ss.partitions, func(p *sessionPartition) bool { return p.served })
		for _, p := range served {
			p.served = false
		}
		ss.partitions = append(ss.partitions, served...)
	}
	return slices.DeleteFunc(topics, func(t kmsg.FetchResponseTopic) bool { return len(t.Partitions) == 0 })
}
