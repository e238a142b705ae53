package admin

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/admin/health"
	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/cluster/bootstrap"
	"github.com/streamhouse/streamhouse/cluster/replica"
	"github.com/streamhouse/streamhouse/cluster/transport"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/fitness"
)

// restartedAlone is the metadata group of a node that has applied nothing but its snapshot, and finds no leader.
type restartedAlone struct {
	frozenLeader

	snapshot *fsm.View
}

func (m restartedAlone) View() *fsm.View      { return m.snapshot }
func (restartedAlone) Leader() (string, bool) { return "", false }

func TestStatusWithoutLeaderNamesTheVotersInTheLog(t *testing.T) {
	for name, hasSnapshot := range map[string]bool{"no snapshot": false, "an old snapshot": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFixture(t)
				meta := restartedAlone{frozenLeader{f.Meta}, fsm.New().View()}
				if hasSnapshot {
					meta.snapshot = f.Meta.View()
				}
				f.meta, f.locator = meta, locate.New("n1", meta, f.auth, f.Router, func(id string) bool { return id == "n1" })
				f.cfg.Status = func(transport.Group) (*replica.Status, error) {
					return &replica.Status{Servers: []replica.Server{{ReplicaID: "n1/first", Voter: true}}}, nil
				}
				f.cfg.Report = func(context.Context) *routing.NodeReport { return &routing.NodeReport{Version: "v"} }
				f.cfg.Membership = func() bootstrap.Membership {
					return bootstrap.Membership{
						ClusterID: "C", ClusterName: "prod", Voters: []string{"n1/m", "n2/rebuilt", "n4/m"}, Missing: []string{"n2", "n4"},
					}
				}
				h, _ := f.timedHealth(t)
				require.Nil(t, h.Founding)
				require.NotEmpty(t, h.ClusterId)
				require.NotEmpty(t, h.ClusterName)
				require.Equal(t, health.Metadata{Voters: 3, Alive: 1, Current: 1, Quorum: 2}, h.Report.Metadata)
				require.Equal(t, health.Unavailable, h.Report.State)
				require.Contains(t, h.Report.Problems, "the metadata group needs 2 of its voters n1, n2, n4, and is missing n2, n4")
				require.NotContains(t, h.Report.Problems, "there are no shards yet")
			})
		})
	}
}

func TestStatusNamesTheBusiestTopicOnlyToThoseWhoMayDescribeIt(t *testing.T) {
	withQueues(t, func(t *testing.T, f *queueFixture) { //nolint:thelper // It is the test itself.
		f.enforce("cluster kafka-cluster describe", "topic jobs describe")
		user := auth.WithCall(t.Context(), auth.ForwardedCaller("u", "127.0.0.1"), "test")
		for topic, want := range map[string]string{"jobs": "jobs", "secret": ""} {
			f.cfg.Report = func(context.Context) *routing.NodeReport {
				return &routing.NodeReport{Busy: "it is", BusiestTopic: topic}
			}
			s, err := f.GetClusterStatus(user, nil)
			require.NoError(t, err)
			require.Equal(t, "it is", s.GetNodes()[0].GetReport().GetBusy())
			require.Equal(t, want, s.GetNodes()[0].GetReport().GetBusiestTopic())
		}
	})
}

func TestStatusCountsTheACLsThatTheModeIgnores(t *testing.T) {
	f := newFixture(t)
	f.Meta.FinishUpgrade(t)
	acl := &metav1.Acl{User: "bob", Host: "*", ResourceType: "topic", Name: "t", Operation: "all", Deny: true}
	for mode, want := range map[string]uint32{"off": 1, "observe": 0} {
		f.Meta.MustApply(t, fsm.NewCommand(&metav1.ChangeAccess{Mode: mode, AddAcls: []*metav1.Acl{acl}}))
		s, err := f.GetClusterStatus(t.Context(), nil)
		require.NoError(t, err)
		require.Equal(t, want, s.GetUnenforcedAcls(), mode)
	}
}

func TestStatusReadsTheUpgradeHoldOnlyOnRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		hold := func(include bool) *bool {
			s, err := f.GetClusterStatus(t.Context(), &streamhousev1.GetClusterStatusRequest{IncludeUpgradeHold: include})
			require.NoError(t, err)
			return s.UpgradeHeld
		}
		require.Equal(t, new(false), hold(true))
		f.cfg.UpgradeHeld = func(context.Context) (bool, error) { return true, nil }
		require.Equal(t, new(true), hold(true))
		require.Nil(t, hold(false))
		f.cfg.UpgradeHeld = func(ctx context.Context) (bool, error) { <-ctx.Done(); return false, ctx.Err() }
		require.Nil(t, hold(true), "a store that hangs must neither fail the status nor look like no hold")
	})
}

func TestStatusBlamesTheCertificateAndNotTheNetwork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.cfg.Fitness = func(id string) fitness.State {
			if id == "n1" {
				return fitness.State{Known: true}
			}
			return fitness.State{Known: true, Faults: fitness.Of(fitness.Network)}
		}
		f.cfg.Report = func(context.Context) *routing.NodeReport {
			return &routing.NodeReport{LinkFaults: []*streamhousev1.LinkFault{{NodeId: "n3", Kind: "tls", Message: "its certificate expired"}}}
		}
		h, _ := f.timedHealth(t)
		require.Equal(t, "n3 fails the TLS handshake with n1: its certificate expired", h.Report.Problems[0])
		require.Equal(t, "n3 is unfit to lead: "+certificateDescription, h.Report.Problems[1])
		require.Equal(t, []string{"certificate"}, h.Nodes[2].Fitness.Causes)
		require.Equal(t, []string{"network"}, h.Nodes[1].Fitness.Causes, "no handshake with n2 fails")
	})
}
