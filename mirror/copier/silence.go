package copier

import (
	"fmt"
	"time"

	"github.com/streamhouse/streamhouse/mirror/source"
)

const (
	// maxEmptyFetches is how often a partition that is behind gets no records before it is probed.
	maxEmptyFetches = 3
	// probePause separates the probes of a silent partition.
	probePause = 500 * time.Millisecond
	// longSilence is how long the source must be silent before that is reported, and before a confirmation applies.
	longSilence = 15 * time.Second
	// longThrottle is how long the source may omit a partition from its responses before that is reported.
	longThrottle = time.Minute
)

// silence describes the responses in a row that had no records at an offset, although the source's log goes on.
type silence struct {
	offset  int64
	since   time.Time
	fetches int
}

// extend adds a response, and returns how long the silence has lasted.
func (s *silence) extend(offset int64, now time.Time) time.Duration {
	if s.fetches == 0 || s.offset != offset {
		*s = silence{offset: offset, since: now}
	}
	s.fetches++
	return now.Sub(s.since)
}

// keepOnlyAt forgets the silence unless it is at offset.
func (s *silence) keepOnlyAt(offset int64) {
	if s.offset != offset {
		*s = silence{}
	}
}

// SkipCommand returns the command that confirms that compaction has emptied the end of a topic's silent partitions. The
// message of a Problem contains it once such a confirmation is possible. Nodes of release 0.5.0 search for this text.
func SkipCommand(mirror, topic string) string {
	return fmt.Sprintf("streamhouse mirror resume %s --topics %s --skip", mirror, topic)
}

// confirmableError is a silence that an operator can confirm.
type confirmableError struct{ error }

func (e confirmableError) Unwrap() error { return e.error }

func (s *stream) explainSilence(p *partition, e *source.SilenceError, lasted time.Duration) error {
	if !p.target.MayEndEmpty || lasted < longSilence {
		return e
	}
	return confirmableError{fmt.Errorf("%w; if it reads them from slow storage, wait; "+
		"if compaction has removed them, as older Kafka releases can, confirm that with: %s", e, SkipCommand(s.link.name, p.topic.Name))}
}

// confirms reports whether an operator has confirmed that the partition's end is empty, given the source's last stable
// offset. A source that has gained records since then would send those if the confirmation were right.
func (p *partition) confirms(sourceEnd int64) bool {
	return p.target.MayEndEmpty && sourceEnd == p.topic.Mirror.GetSkipTo()[p.number] && sourceEnd != p.refuted
}

// applySilence handles a response that has no records for a partition that is behind, although it had room for them.
func (s *stream) applySilence(p *partition, kind fetchKind, redirected bool, now time.Time) {
	e := &source.SilenceError{Offset: p.target.Offset, End: p.sourceEnd}
	lasted := p.silence.extend(e.Offset, now)
	if redirected { // Only a probe follows the redirection.
		p.silence.fetches = max(p.silence.fetches, maxEmptyFetches)
	}
	if kind != probe {
		return
	}
	switch p.retryAt = now.Add(probePause); {
	case lasted < longSilence:
	case !p.confirms(e.End):
		s.note(p, s.explainSilence(p, e, lasted))
	case s.finish(p, s.checkTombstones(p)):
		s.log.Warn("skipping offsets that an operator has confirmed as empty",
			"topic", p.topic.Name, "partition", p.number, "offset", e.Offset, "next_offset", e.End)
		s.open.add(p, chunk{base: e.Offset, end: e.End})
		p.behind, p.silence = false, silence{}
	}
}

// note reports an error of a partition that keeps fetching. Its next progress clears the error.
func (s *stream) note(p *partition, err error) {
	if p.err = fmt.Errorf("partition %d: %w", p.number, err); s.failure == nil {
		s.failure = fmt.Errorf("topic %s, %w", p.topic.Name, p.err)
	}
}
