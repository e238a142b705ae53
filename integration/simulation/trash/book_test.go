package trash

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/integration/simulation/history"
	"github.com/streamhouse/streamhouse/internal/pause"
)

const (
	window = time.Minute
	name   = "trash-a"
)

var first, second = Topic{ID: ID{1}, Name: name}, Topic{ID: ID{2}, Name: name}

// story records a history in which two seconds pass between the events.
type story struct {
	*Workload
	t *testing.T
}

func (s story) wait(d time.Duration) { require.NoError(s.t, pause.For(s.t.Context(), d)) }

func (s story) see(topics ...Topic) {
	s.Observe(time.Now(), topics, nil)
	s.wait(2 * time.Second)
}

func (s story) write(offset int64, err error) *Write {
	w := s.Begin("p", name, 0)
	s.End(w, offset, err)
	s.wait(2 * time.Second)
	return w
}

// writeIn writes a record within a transaction, and commits that if asked to.
func (s story) writeIn(offset int64, commit bool) *Write {
	t := new(Transaction)
	require.NoError(s.t, s.WriteIn(t, name, 0, func(string) (int64, bool, error) { return offset, false, nil }))
	if commit {
		require.NoError(s.t, s.Commit(t, func() error { return nil }))
	}
	s.wait(2 * time.Second)
	return s.book.writes[len(s.book.writes)-1]
}

// contentsOf returns the writes at consecutive offsets. nil stands for an offset without a record.
func contentsOf(writes ...*Write) contents {
	got := contents{make(map[int64]string), int64(len(writes))}
	for offset, w := range writes {
		if w != nil {
			got.values[int64(offset)] = w.Value
		}
	}
	return got
}

func (s story) read(t Topic, writes ...*Write) {
	s.book.addRead(t.ID, 0, interval{time.Now(), time.Now()}, contentsOf(writes...))
	s.wait(2 * time.Second)
}

func trashed(t Topic) Topic {
	t.Expires = time.Now().Add(window)
	return t
}

var stories = map[string]struct {
	want history.Kind
	tell func(story)
}{
	"a write during a replacement is in either topic": {"", func(s story) {
		w := s.Begin("p", name, 0)
		s.see(trashed(first), second)
		s.End(w, 0, nil)
		s.wait(2 * time.Second)
		s.read(first)
		s.read(second, w)
	}},
	"a topic expires unread": {"", func(s story) {
		s.write(0, nil)
		s.see(trashed(first))
		s.wait(window)
		s.see()
	}},
	"a recovery loses what was not uploaded": {"", func(s story) {
		kept, lost := s.write(0, nil), s.write(1, nil)
		s.read(first, kept, lost)
		s.Recover([]Topic{first}, map[ID][Partitions]int64{first.ID: {1}})
		s.read(first, kept, s.write(1, nil))
	}},
	"a failed write is missing": {"", func(s story) {
		s.write(0, errors.New("timeout"))
		s.read(first)
	}},
	"a committed read omits an aborted record": {"", func(s story) {
		aborted, committed := s.writeIn(0, false), s.writeIn(2, true)
		s.read(first, aborted, nil, committed, nil)
		s.book.addCommittedRead(first.ID, 0, contentsOf(nil, nil, committed, nil))
	}},
	"a committed read has an aborted record": {history.AbortedRead, func(s story) {
		aborted := s.writeIn(0, false)
		s.read(first, aborted, nil)
		s.book.addCommittedRead(first.ID, 0, contentsOf(aborted, nil))
	}},
	"a committed read lacks a committed record": {history.NotRestored, func(s story) {
		s.read(first, s.writeIn(0, true), nil)
		s.book.addCommittedRead(first.ID, 0, contentsOf(nil, nil))
	}},
	"a new record is acknowledged as a duplicate": {history.NotRestored, func(s story) {
		old := s.writeIn(0, true)
		s.writeIn(0, true)
		s.read(first, old, nil)
	}},
	"retention deletes old records": {"", func(s story) {
		s.book.cfg.Retention = window
		s.read(first, s.write(0, nil))
		s.write(1, nil)
		s.wait(window)
		s.read(first, nil, nil)
	}},
	"retention deletes a recent record": {history.NotRestored, func(s story) {
		s.book.cfg.Retention = window
		s.write(0, nil)
		s.read(first, nil)
	}},
	"an acknowledged record is missing": {history.NotRestored, func(s story) {
		s.write(0, nil)
		s.read(first)
	}},
	"a record that was read is missing": {history.NotRestored, func(s story) {
		s.read(first, s.write(0, nil))
		s.read(first)
	}},
	"an offset has another record": {history.NotRestored, func(s story) {
		s.read(first, s.write(0, nil))
		s.read(first, s.write(0, nil))
	}},
	"a write reaches the trash": {history.TrashWritten, func(s story) {
		s.see(trashed(first), second)
		s.read(first, s.write(0, nil))
	}},
	"the queue delivers from the trash": {history.TrashRead, func(s story) {
		w := s.write(0, nil)
		s.see(trashed(first), second)
		w.deliveries = []interval{{time.Now(), time.Now()}}
	}},
	"a record is stored twice without a restore": {history.Duplicated, func(s story) {
		w := s.write(0, nil)
		s.read(first, w, w)
	}},
	"a committed offset is missing": {history.CommitLost, func(s story) {
		commits := []commit{{interval{time.Now(), time.Now()}, 3}}
		s.wait(2 * time.Second)
		s.book.fetches = []fetch{{interval{time.Now(), time.Now()}, location{first.ID, 0, -1}, name, commits}}
	}},
	"two topics have one name": {history.NameShared, func(s story) { s.see(first, second) }},
	"a live topic expires":     {history.ExpiredAndRestored, func(s story) { s.see() }},
	"a topic expires early": {history.ExpiredAndRestored, func(s story) {
		s.see(trashed(first))
		s.see()
	}},
	"an expired topic returns": {history.ExpiredAndRestored, func(s story) {
		s.see(trashed(first))
		s.wait(window)
		s.see()
		s.see(first)
	}},
}

func TestCheckDetectsFalsifiedHistories(t *testing.T) {
	for description, tc := range stories {
		t.Run(description, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := story{New(Config{Window: window, Lease: time.Second, Watched: true, Logf: t.Logf}), t}
				s.see(first)
				tc.tell(s)
				if err := s.Check(); tc.want == "" {
					require.NoError(t, err)
				} else {
					require.ErrorContains(t, err, string(tc.want)+": ")
				}
			})
		})
	}
}
