package merge

import (
	"context"
	"fmt"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/storage/object"
)

// brokenObjects fails the reads of some objects after a delay.
type brokenObjects struct {
	Bucket

	names map[string]bool
	delay time.Duration
	err   error
}

func (b *brokenObjects) Get(ctx context.Context, name string, offset, length int64) (io.ReadCloser, error) {
	if !b.names[name] {
		return b.Bucket.Get(ctx, name, offset, length)
	}
	if err := pause.For(ctx, b.delay); err != nil {
		return nil, err
	}
	return nil, b.err
}

// runUntil runs jobs until done returns true, which must happen within the limit.
func (f *fixture) runUntil(limit time.Duration, done func() bool) {
	f.t.Helper()
	for start := time.Now(); !done(); {
		if !f.step(f.merger) {
			f.advance(idleInterval)
		}
		require.Less(f.t, time.Since(start), limit)
	}
}

func TestUnreadablePartitionsDelayOnlyThemselves(t *testing.T) {
	for name, broken := range map[string]*brokenObjects{
		"throttled": {delay: 3 * time.Second, err: object.ErrThrottled},
		"hanging":   {delay: time.Hour},
		"denied":    {err: object.ErrDenied},
		"missing":   {err: object.ErrNotFound},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFixture(t, defaultPolicy)
				broken.Bucket, broken.names, f.merger.cfg.Bucket = f.bucket, make(map[string]bool), broken
				compacted, plain := f.createCompacted("compacted", 2), f.createTopic("plain", 2)
				for range 70 {
					broken.names[f.upload(batches{compacted[0]: keyed("a=1"), plain[0]: keyed("a=1")})] = true
				}
				for range 10 {
					f.advance(20 * time.Second)
					f.upload(batches{compacted[1]: keyed("b=1", "b=2")})
					for range fanIn {
						f.upload(batches{plain[1]: keyed("c=1")})
					}
					f.runUntil(45*time.Second, func() bool {
						return len(f.stored(compacted[1])) == 1 && len(f.partition(plain[1]).Segments) < fanIn
					})
				}
				require.Error(t, f.merger.Failures()[0].Err)
				require.Equal(t, name == "missing", len(f.corrupt) > 0)
				clear(broken.names)
				f.runUntil(11*time.Minute, func() bool {
					return len(f.stored(compacted[0])) == 1 && len(f.partition(plain[0]).Segments) < 2*fanIn
				})
				require.Equal(t, f.written[plain[0]], f.stored(plain[0]))
			})
		})
	}
}

func TestPassKeepsItsProgressThroughAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, tinyPolicy)
		f.uploadKeys(f.createCompacted("t", 1)[0], 500, "v")
		f.runUntil(time.Minute, func() bool { return f.merger.pass != nil })
		started := f.merger.pass
		f.bucket.beforeGet = func(string) error { return object.ErrUnavailable }
		for range 600 {
			f.compact()
		}
		require.Same(t, started, f.merger.pass)
	})
}

func TestStuckUploadsDoNotStopCompaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, defaultPolicy)
		f.merger.cfg.MustYield = func() bool { return true }
		id := f.createCompacted("t", 1)[0]
		for range 2 {
			start := time.Now()
			f.upload(batches{id: keyed("a=1", "a=2")})
			f.runUntil(2*maxYield, func() bool { return len(f.stored(id)) == 1 })
			require.GreaterOrEqual(t, time.Since(start), maxYield)
		}
	})
}

func TestDeletedRecordsCauseNoFurtherRounds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, defaultPolicy)
		id := f.createCompacted("t", 1)[0]
		var list []string
		for key := range 700 {
			list = append(list, fmt.Sprintf("%d=v", key))
		}
		f.upload(batches{id: keyed(append(list, "a=1", "b=1", "a=2")...)})
		f.trim(id, 700)
		f.compact()
		require.Equal(t, []string{"701:b=1", "702:a=2"}, f.contents(id))
		require.EqualValues(t, 1, f.bucket.gets)
	})
}

func TestSmallPartitionOvertakesLongPass(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, tinyPolicy)
		f.merger.cfg.BytesPerSecond = minRequestBytes
		ids := f.createCompacted("t", 2)
		f.uploadKeys(ids[0], 1500, "old")
		f.uploadKeys(ids[0], 1500, "new")
		f.runUntil(time.Minute, func() bool { return f.merger.pass != nil })
		long := f.merger.pass
		for range 3 {
			f.upload(batches{ids[1]: keyed("7=a", "7=b")})
			f.runUntil(3*overtakeInterval, func() bool { return len(f.stored(ids[1])) == 1 })
		}
		require.Same(t, long, f.merger.pass)
		f.drain()
		require.Equal(t, f.written[ids[0]][1500:], f.stored(ids[0]))
	})
}
