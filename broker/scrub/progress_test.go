package scrub

import (
	"context"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/storage/object"
)

func TestUnavailableObjectDoesNotDelayRepairs(t *testing.T) {
	for range 30 { // The first recheck has a random order.
		s, _, _ := twoCorruptObjects(t)
		s.cfg.Bucket.(*object.Memory).Before = func(_ context.Context, _, name string) error {
			if name == objectName {
				return object.ErrThrottled
			}
			return nil
		}
		s.recheckObjects(t.Context())
		s.recheckObjects(t.Context())
		require.Equal(t, []string{objectName}, s.toRecheck())
	}
}

func TestRoundResumesAfterRestart(t *testing.T) {
	const second = "C/00/0/b.seg"
	m, b, _ := storedTopic(t)
	(&fakeRewriter{t: t, m: m}).listMissing(second)
	cfg := newScrubber(t, m, b, LocalReplica{Replica: &fakeReplica{leader: true}}).cfg
	cfg.StatePath = filepath.Join(t.TempDir(), "scrub.json")
	runUntil := func(stopAt string) (checked []string) {
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		b.Before = func(_ context.Context, op, name string) error {
			if name == stopAt {
				stop()
			} else if op == "HEAD" {
				checked = append(checked, name)
			}
			return nil
		}
		s, err := New(cfg)
		require.NoError(t, err)
		s.round(ctx)
		s.save()
		return checked
	}
	require.Equal(t, []string{objectName}, runUntil(second))
	require.Equal(t, []string{second}, runUntil(""))
	require.Equal(t, []string{objectName, second}, runUntil(""), "the next round is complete")
}
