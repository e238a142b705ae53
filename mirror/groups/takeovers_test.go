package groups

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

func TestTakeoverWaitsForMembersTransactionsAndRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		for _, groupType := range []string{"", "consumer", "streams"} {
			f.setGroup("g", fakeGroup{members: 2, groupType: groupType})
			f.requireWaiting("still has members")
		}
		f.setEnd("in", 20)
		offsets := positions{"in": 15, "out": 99}
		f.setGroup("g", fakeGroup{offsets: offsets, unstable: true})
		f.requireWaiting("open transaction")
		f.setGroup("g", fakeGroup{offsets: offsets})
		f.requireWaiting("topic in has been copied up to offset 10 of 15")

		time.AfterFunc(time.Second, func() {
			f.setGroup("g", fakeGroup{offsets: offsets, members: 1})
			f.copyTo("in", 15)
		})
		f.requireWaiting("still has members")
		f.setGroup("g", fakeGroup{offsets: offsets})
		require.NoError(t, f.admit("g"))
		f.copyTo("in", 20) // This lets an old round finish.
		f.rounds(2)
		require.Equal(t, "g taken_over 0\n", format(f.copier.Status()))

		f.setGroup("g", fakeGroup{offsets: positions{"in": 16, "out": 99}})
		f.rounds(1)
		require.Contains(t, missing(f.copier.Status()), "g: it has committed at the source since its takeover")
		require.Equal(t, positions{"in": 15, "out": 10}, f.stored("g"))
		require.Equal(t, 1, f.takeovers.stats(f.copier.mirror).takeovers)
	})
}

func TestUnknownGroupNeedsOnlyTheSourcesResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.source.SetMaxVersion(kmsg.ConsumerGroupDescribe, -1)
		f.source.SetDown(true)
		f.requireWaiting(f.copier.mirror.Spec.GetSource()[0])
		require.Error(t, f.admit("g"), "only a finished mirror continues without its source")
		f.source.SetDown(false)
		f.rounds(1)
		require.NoError(t, f.admit("g"))
	})
}

func TestPausedMirrorCopiesNothingButAllowsTakeovers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.change("m", &metav1.ChangeMirror{Change: &metav1.ChangeMirror_Pause_{Pause: &metav1.ChangeMirror_Pause{}}})
		f.setEnd("in", 20)
		f.setGroup("g", fakeGroup{offsets: positions{"in": 15}})
		f.requireWaiting("paused")
		require.Zero(t, f.source.Requests(kmsg.ListGroups))
		f.setGroup("g", fakeGroup{offsets: positions{"in": 9}})
		require.NoError(t, f.admit("g"))
		require.Equal(t, positions{"in": 9}, f.stored("g"))
	})
}

func TestFinishedMirrorDoesNotDependOnItsSource(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.setGroup("g", fakeGroup{offsets: positions{"in": 5}, members: 1})
		f.rounds(1)
		f.promote("in", "out")
		f.setGroup("g", fakeGroup{offsets: positions{"in": 7}, members: 1})
		f.requireWaiting("still has members")

		f.setGroup("g", fakeGroup{errorCode: kerr.GroupAuthorizationFailed.Code})
		f.requireWaiting("lacks a permission")
		f.requireWaiting("lacks a permission")

		f.source.SetDown(true)
		require.NoError(t, f.admit("new"))
		require.Error(t, f.admit("g"), "a short failure does not prove that the members are gone")
		f.rounds(20)
		require.Error(t, f.admit("g"), "nor does another one much later")
		f.rounds(2)
		require.NoError(t, f.admit("g"))
		require.Equal(t, positions{"in": 7}, f.stored("g"))
		require.NoError(t, f.copier.Status().Err)
	})
}

func TestStandbysAndStreamsApplicationsAreTakenOverOnlyWithTheirOutput(t *testing.T) {
	for name, prepare := range map[string]func(*fixture){
		"standby": func(f *fixture) {
			f.alter("m", func(s *metav1.MirrorSpec) { s.Keep, s.AllowTakeover = true, []string{"g"} })
		},
		"streams": func(f *fixture) { f.addCopiedTopics("g-counts-changelog") },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFixture(t)
				prepare(f)
				f.setEnd("out", 20)
				f.setGroup("g", fakeGroup{offsets: positions{"in": 5}})
				f.requireWaiting("exclude the group")
				f.copyTo("out", 20)
				f.rounds(1)
				require.NoError(t, f.admit("g"))
				require.Equal(t, positions{"in": 5}, f.stored("g"))

				f.setEnd("out", 30)
				f.setGroup("promoted", fakeGroup{offsets: positions{"in": 5}})
				f.promote("in")
				require.NoError(t, f.admit("promoted"), "a promotion of its input does not depend on other topics")
			})
		})
	}
}

func TestStandbyTakesAGroupOverOnlyOnRequest(t *testing.T) {
	for name, request := range map[string]func(*fixture){
		"allowed":  func(f *fixture) { f.alter("m", func(s *metav1.MirrorSpec) { s.AllowTakeover = []string{"g"} }) },
		"promoted": func(f *fixture) { f.promote("in") },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFixture(t)
				f.alter("m", func(s *metav1.MirrorSpec) { s.Keep, s.AllowTakeover = true, []string{"other"} })
				f.setGroup("g", fakeGroup{offsets: positions{"in": 5}})
				f.rounds(1)
				f.requireWaiting("--allow-takeover")
				require.NoError(t, f.admit("reports"), "the standby's own groups need no permission")
				f.setGroup("g", fakeGroup{offsets: positions{"in": 8}})
				f.rounds(1)
				require.Equal(t, positions{"in": 8}, f.stored("g"))
				request(f)
				require.NoError(t, f.admit("g"))
			})
		})
	}
}
