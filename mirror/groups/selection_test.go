package groups

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

func (f *fixture) selectByTopic(mirror string) {
	f.alter(mirror, func(s *metav1.MirrorSpec) { s.Groups = nil })
}

func TestMirrorWithoutPatternsCopiesTheGroupsOfItsTopics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.alter("m", func(s *metav1.MirrorSpec) { s.Groups, s.ExcludeGroups = nil, []string{"excluded"} })
		f.setEnd("other", 10)
		f.setGroup("g", fakeGroup{offsets: positions{"in": 4}, members: 1})
		f.setGroup("excluded", fakeGroup{offsets: positions{"in": 4}, members: 1})
		f.setGroup("unrelated", fakeGroup{offsets: positions{"other": 4}, members: 1})
		require.Contains(t, missing(f.copier.Status()), "unknown")
		f.rounds(1)
		require.Equal(t, "g mirroring 1\n", format(f.copier.Status()))
		require.Equal(t, positions{"in": 4}, f.stored("g"))
		require.Empty(t, f.stored("excluded"))
		f.requireWaiting("still has members")

		f.source.SetDown(true)
		require.NoError(t, f.admit("unrelated"), "other groups do not depend on the source")
		f.source.SetDown(false)
		f.setGroup("g", fakeGroup{offsets: positions{"in": 6}})
		f.rounds(1)
		require.NoError(t, f.admit("g"))
		require.Equal(t, positions{"in": 6}, f.stored("g"))
	})
}

func TestPromotionCopiesAGroupThatNoRoundHasSeen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.selectByTopic("m")
		f.setGroup("g", fakeGroup{offsets: positions{"in": 4}})
		require.NoError(t, f.final())
		require.Equal(t, positions{"in": 4}, f.stored("g"))
	})
}

func TestClaimedGroupWaitsBeforeTheFirstRound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.selectByTopic("m")
		f.setGroup("g", fakeGroup{offsets: positions{"in": 4}, members: 1})
		require.NoError(t, Claim(t.Context(), f.copier.cfg, f.Meta.View().Mirrors()[0]))
		f.requireWaiting("still has members")
	})
}

func TestGroupFollowsTheMirrorThatStillCopiesItsTopics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.selectByTopic("m")
		f.createMirror("second", "more")
		f.selectByTopic("second")
		f.setEnd("more", 10)
		f.addTopic("second", "more")
		f.copyTo("more", 10)
		second, _ := f.Meta.View().Mirror("second")
		f.setGroup("g", fakeGroup{offsets: positions{"in": 4, "more": 5}})
		f.rounds(1)
		require.Equal(t, positions{"in": 4, "more": 5}, f.stored("g"))

		f.change("m", &metav1.ChangeMirror{Change: &metav1.ChangeMirror_Promote_{
			Promote: &metav1.ChangeMirror_Promote{Force: true, ReleaseGroups: true},
		}}, "in", "out")
		f.setGroup("g", fakeGroup{offsets: positions{"in": 4, "more": 9}})
		require.NoError(t, NewCopier(f.copier.cfg, second).Final(t.Context()))
		require.Equal(t, positions{"in": 4, "more": 9}, f.stored("g"))
	})
}

func TestMirrorWithoutPatternsLeavesALocalQueueAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newShareFixture(t)
		f.selectByTopic("m")
		f.Meta.CreateQueue(t, "own", nil, "in")
		for _, name := range []string{"q", "own"} {
			f.setGroup(name, fakeGroup{groupType: typeShare, offsets: positions{"in": 5}})
		}
		f.rounds(2)
		require.EqualValues(t, 5, f.start().Offset)
		require.Regexp(t, "^own: .*already in use here.*\n$", missing(f.copier.Status()))
		id, _ := f.Meta.View().PartitionID("in", 0)
		start, _ := f.Meta.View().ShareStart("own", id)
		require.Zero(t, start.Offset)
	})
}

func TestMirrorThatExcludesAllGroupsDoesNotListThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.alter("m", func(s *metav1.MirrorSpec) { s.Groups, s.ExcludeGroups = nil, []string{".*"} })
		f.rounds(2)
		require.Empty(t, f.unselected())
		require.Empty(t, format(f.copier.Status()))
		require.Zero(t, f.source.Requests(kmsg.ListGroups))
	})
}

func (f *fixture) unselected() string {
	m, _ := f.Meta.View().Mirror("m")
	client, err := f.copier.cfg.Pool.Get(m)
	require.NoError(f.t, err)
	notices, err := Unselected(f.t.Context(), f.Meta.View(), client, m)
	require.NoError(f.t, err)
	return missing(Status{Notices: notices})
}

func TestUnselectedGroupsMakeTheirTopicsIncomplete(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.alter("m", func(s *metav1.MirrorSpec) { s.Groups, s.ExcludeGroups = []string{"selected"}, []string{"excluded"} })
		for _, name := range []string{"selected", "excluded", "forgotten"} {
			f.setGroup(name, fakeGroup{offsets: positions{"in": 4}})
		}
		f.setEnd("other", 10)
		f.setGroup("unrelated", fakeGroup{offsets: positions{"other": 4}})
		f.setGroup("denied", fakeGroup{errorCode: kerr.GroupAuthorizationFailed.Code})
		require.Regexp(t, `^in: the offsets of the groups \["forgotten"\] are not copied.*\n$`, f.unselected())
		f.promote("in")
		require.Empty(t, f.unselected())
	})
}

func TestRedriveGroupFollowsItsQueue(t *testing.T) {
	for name, groups := range map[string][]string{"patterns": {"q", "excluded"}, "default": nil} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newShareFixture(t)
				f.alter("m", func(s *metav1.MirrorSpec) { s.Groups, s.ExcludeGroups = groups, []string{"excluded"} })
				for _, queue := range []string{"q", "excluded"} {
					f.setGroup(queue, fakeGroup{groupType: typeShare, offsets: positions{"in": 5}})
					f.setGroup(queue+".redrive", fakeGroup{groupType: typeShare, offsets: positions{"out": 3}})
				}
				f.rounds(2)
				view := f.Meta.View()
				letters, _ := view.PartitionID("out", 0)
				start, _ := view.ShareStart("q.redrive", letters)
				require.EqualValues(t, 3, start.Offset)
				require.Equal(t, 2, view.NumShareGroups())
				require.Empty(t, f.unselected())
			})
		})
	}
}
