package transport

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

// spareFixture is a pipeline whose follower has acknowledged entry 10 after the other follower.
type spareFixture struct {
	*pipelineFixture
	fakeMember
	other     *pipeline
	committed atomic.Uint64
	urgent    bool
}

func (f *spareFixture) AppliedIndex() uint64 { return f.committed.Load() }

// commit has the other follower complete the quorum for an entry.
func (f *spareFixture) commit(index uint64) {
	f.other.rank([]*raft.Log{{Index: index}})
	f.committed.Store(index)
}

func withSpareFollower(t *testing.T, test func(*spareFixture)) {
	t.Helper()
	withPipeline(t, Shard(1), func(_ *testing.T, p *pipelineFixture) {
		f := &spareFixture{pipelineFixture: p, other: &pipeline{owner: p.owner}}
		p.owner.pipelines = append(p.owner.pipelines, f.other)
		p.owner.cfg.MayDefer = func([]byte) bool { return !f.urgent }
		p.owner.cfg.IsQuorum = func(followers []raft.ServerID) bool { return len(followers) > 0 }
		p.owner.member.Store(new(Member(f)))
		f.commit(10)
		f.submit(span{9, 1, 9})
		f.requireReceived(span{9, 1, 9})
		<-f.Consumer()
		test(f)
	})
}

func TestSpareFollowerGetsEntriesTogether(t *testing.T) {
	for gap, deferred := range map[time.Duration]uint64{0: maxDeferredEntries, rankInterval / 5: 5} {
		withSpareFollower(t, func(f *spareFixture) {
			last := 10 + deferred
			for prev := uint64(10); prev < last; prev++ {
				f.submit(span{prev, 1, prev})
				f.commit(prev + 1)
				<-time.After(gap)
			}
			f.requireReceived()
			select {
			case <-f.Consumer():
				f.t.Fatal("Raft got a response for entries that were not sent")
			default:
			}
			f.submit(span{last, 1, last})
			f.requireReceived(span{10, deferred + 1, last})
			require.Len(f.t, (<-f.Consumer()).Request().Entries, int(deferred)+1)

			f.submit(span{last + 1, 1, last}) // This follower was the faster one, so it is no longer spare.
			f.requireReceived(span{last + 1, 1, last})
		})
	}
}

func TestOtherRequestsEndADeferral(t *testing.T) {
	for entries := range uint64(2) {
		withSpareFollower(t, func(f *spareFixture) {
			f.submit(span{10, 1, 10})
			f.urgent = true
			f.submit(span{11, entries, 10})
			f.requireReceived(span{10, 1 + entries, 10})
			<-time.After(deferralTimeout)
			f.requireReceived()
		})
	}
}

func TestReplacedEntriesAreNotJoinedWithTheirSuccessors(t *testing.T) {
	withSpareFollower(t, func(f *spareFixture) {
		f.submit(span{10, 1, 10})
		const next = pipelineTerm + 1
		a := &raft.AppendEntriesRequest{Term: pipelineTerm, PrevLogEntry: 11, PrevLogTerm: next, Entries: []*raft.Log{{Index: 12, Term: next}}}
		_, err := f.AppendEntries(a, new(raft.AppendEntriesResponse))
		require.NoError(f.t, err)
		require.Equal(f.t, a, <-f.requests)
	})
}

func TestIdleLeaderSendsDeferredEntries(t *testing.T) {
	withSpareFollower(t, func(f *spareFixture) {
		for prev := uint64(10); prev < 13; prev++ {
			f.submit(span{prev, 1, prev})
			f.commit(prev + 1)
			f.requireReceived()
			<-time.After(deferralTimeout)
			f.requireReceived(span{prev, 1, prev})
		}
	})
}

func TestDeferralPausesAfterItHasDelayedACommit(t *testing.T) {
	withSpareFollower(t, func(f *spareFixture) {
		f.other.rank([]*raft.Log{{Index: 100}}) // The other follower ranks first, but nothing commits.
		for prev := uint64(10); prev < 12; prev++ {
			f.submit(span{prev, 1, 10})
			<-time.After(deferralTimeout / 2)
		}
		f.requireReceived(span{10, 2, 10})
		f.submit(span{12, 1, 10})
		f.requireReceived(span{12, 1, 10})
		<-time.After(deferralPause)
		f.submit(span{13, 1, 10})
		f.submit(span{14, 1, 10})
		f.requireReceived(span{13, 1, 10})
	})
}

func TestLateNoticeWaitsForSlowerEntries(t *testing.T) {
	withPipeline(t, Shard(1), func(_ *testing.T, f *pipelineFixture) {
		for prev := uint64(10); prev < 20; prev++ {
			f.submit(span{prev, 1, prev})
			f.owner.AnnounceCommitLate(prev+1, pipelineTerm)
			<-time.After(3 * shardNoticeDelay)
			f.requireReceived(span{prev, 1, prev})
		}
		<-time.After(deferralTimeout)
		f.requireReceived(span{20, 0, 20})
	})
}
