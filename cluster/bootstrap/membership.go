package bootstrap

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/pause"
)

const (
	// leaderCheckInterval is longer than an election, so that an election is not logged as a lost quorum.
	leaderCheckInterval = 4 * time.Second
	// leaderlessLogInterval is how often the node repeats that there is no leader while the same voters are missing.
	leaderlessLogInterval = time.Minute
)

// Membership is what a node knows about its cluster without a metadata leader. After a restart, the node applies no
// entry until a leader commits one, so its metadata is only as recent as its last snapshot, and may be empty.
type Membership struct {
	ClusterID, ClusterName string
	// Voters holds the sorted ids of the metadata group's voting replicas. It is empty if the node does not know them yet.
	Voters []string
	// Missing holds the sorted ids of the voters' nodes that are down or have lost their data.
	Missing []string
}

// Membership returns the cluster of this node, and the voters of the newest configuration in its log. It does not
// block.
func (m *Member) Membership() Membership {
	id := m.cfg.Identity.Get()
	out := Membership{ClusterID: id.ClusterID, ClusterName: id.ClusterName}
	if id.Bootstrapping {
		return out
	}
	for _, s := range m.group.Replica().Raft().GetConfiguration().Configuration().Servers {
		if s.Suffrage == raft.Voter {
			out.Voters = append(out.Voters, string(s.ID))
		}
	}
	if len(out.Voters) == 0 { // A replica that replaces a corrupt one starts with an empty log.
		out.Voters = slices.Clone(id.MetadataVoters)
	}
	slices.Sort(out.Voters)
	for _, node := range out.VoterNodes() {
		if peer, alive := m.cfg.Gossip.Member(node); !alive || peer.Fresh {
			out.Missing = append(out.Missing, node)
		}
	}
	return out
}

// VoterNodes returns the sorted ids of the voters' nodes.
func (m Membership) VoterNodes() []string {
	nodes := make([]string, len(m.Voters))
	for i, replicaID := range m.Voters {
		nodes[i] = fsm.NodeOf(replicaID)
	}
	slices.Sort(nodes)
	return slices.Compact(nodes)
}

func (m Membership) quorum() int { return len(m.Voters)/2 + 1 }

// String explains what the node waits for while it has no leader.
func (m Membership) String() string {
	text := fmt.Sprintf("this node belongs to cluster %s (id %s)", m.ClusterName, m.ClusterID)
	if len(m.Voters) == 0 {
		return text
	}
	text += fmt.Sprintf(", which needs %d of its voters %s", m.quorum(), strings.Join(m.VoterNodes(), ", "))
	if len(m.Missing) == 0 {
		return text + "; all of them are alive"
	}
	return text + ", and is missing " + strings.Join(m.Missing, ", ")
}

// LogLeaderless logs the voters that are missing while the node knows no metadata leader. It returns nil when ctx is
// done.
func (m *Member) LogLeaderless(ctx context.Context) error {
	var (
		leaderless bool
		loggedAt   time.Time
		missing    []string
	)
	for pause.For(ctx, pause.Aligned(leaderCheckInterval)) == nil {
		if _, ok := m.group.Leader(); ok {
			leaderless, loggedAt = false, time.Time{}
			continue
		}
		now := m.Membership()
		if leaderless && (time.Since(loggedAt) >= leaderlessLogInterval || !slices.Equal(now.Missing, missing)) {
			m.cfg.Logger.Warn("metadata group has no leader; waiting for a quorum of its voters", "cluster_name", now.ClusterName,
				"cluster_id", now.ClusterID, "voter_nodes", now.VoterNodes(), "voters_needed", now.quorum(), "missing_voters", now.Missing)
			loggedAt, missing = time.Now(), now.Missing
		}
		leaderless = true
	}
	return nil
}
