package observability

import (
	"context"
	"hash/maphash"
	"log/slog"
	"sync"
	"time"
)

const (
	// At most sampleBurst lines of one kind are written per samplePeriod.
	samplePeriod = 10 * time.Second
	sampleBurst  = 10
	// maxKinds limits the number of kinds that are counted separately in a period.
	maxKinds = 1024
	// suppressedField marks a line whose source limits its own rate, with kinds that the sampler cannot tell apart.
	suppressedField = "suppressed"
)

// kindFields lists the attributes that distinguish kinds of lines, so that an operator sees a line for each shard and
// each reason. Names chosen by clients are excluded, because their number is unbounded.
var kindFields = map[string]bool{
	"code": true, "method": true, "node": true, "part": true, "peer": true, "reason": true, "replica": true, "shard": true, "step": true,
}

// sampler limits repeated lines. Lines are of the same kind if they have the same logger, level, message and
// kindFields. In each period, the first sampleBurst lines of a kind are written. The number of dropped lines is logged
// when the period ends. Debug lines are never dropped. A sampler is safe for concurrent use.
type sampler struct {
	mu   sync.Mutex
	seen map[uint64]*lineCount // guarded by mu; keyed by the hash of the kind
}

// lineCount counts the lines of one kind.
type lineCount struct {
	handler *handler // handler of the first line
	level   slog.Level
	message string // empty for the entry that all kinds beyond maxKinds share
	lines   uint64
}

func newSampler() *sampler { return &sampler{seen: make(map[uint64]*lineCount)} }

// allow reports whether a line should be written.
func (s *sampler) allow(h *handler, r *slog.Record) bool {
	if r.Level < slog.LevelInfo {
		return true
	}
	kind := hashString(h.hash+uint64(r.Level), r.Message) //nolint:gosec // overflow is harmless in a hash
	limited := false
	r.Attrs(func(a slog.Attr) bool {
		if kindFields[a.Key] {
			kind = hashString(hashString(kind, a.Key), a.Value.String())
		}
		limited = a.Key == suppressedField
		return !limited
	})
	if limited {
		return true
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	count := s.seen[kind]
	if count == nil {
		count = &lineCount{handler: h, level: r.Level, message: r.Message}
		if len(s.seen) >= maxKinds {
			kind, count.handler, count.message = uint64(r.Level), h.root(), "" //nolint:gosec // overflow is harmless in a hash
			if shared := s.seen[kind]; shared != nil {
				count = shared
			}
		}
		s.seen[kind] = count
	}
	count.lines++
	return count.lines <= sampleBurst
}

// endPeriod ends the period and returns the number of dropped lines of each kind.
func (s *sampler) endPeriod() []lineCount {
	s.mu.Lock()
	defer s.mu.Unlock()
	var dropped []lineCount
	for _, count := range s.seen {
		if count.lines > sampleBurst {
			count.lines -= sampleBurst
			dropped = append(dropped, *count)
		}
	}
	clear(s.seen)
	return dropped
}

// write logs the count with the level and logger of the dropped lines.
func (r lineCount) write(ctx context.Context) error {
	line := slog.NewRecord(time.Now(), r.level, "suppressed repeated log lines", 0)
	if r.message != "" {
		line.AddAttrs(slog.String("line", r.message))
	}
	line.AddAttrs(slog.Uint64("repeats", r.lines))
	return r.handler.full.Handle(ctx, line)
}

var hashSeed = maphash.MakeSeed()

func hashString(h uint64, s string) uint64 {
	const multiplier = 0x9e3779b97f4a7c15
	return (h ^ maphash.String(hashSeed, s)) * multiplier
}

func hashAttrs(h uint64, attrs []slog.Attr) uint64 {
	for _, a := range attrs {
		h = hashString(hashString(h, a.Key), a.Value.String())
	}
	return h
}
