package replica

import (
	"slices"

	"github.com/hashicorp/raft"
)

// campaignIfSoleVoter starts an election immediately if this replica is the only voter, because it has no leader to wait
// for. It only makes Raft's own timer fire early, so Raft still decides whether to campaign. See DESIGN.md.
func (r *Replica) campaignIfSoleVoter() {
	voters := slices.DeleteFunc(slices.Clone(r.raft.GetConfiguration().Configuration().Servers), func(s raft.Server) bool {
		return s.Suffrage != raft.Voter
	})
	if len(voters) != 1 || string(voters[0].ID) != r.cfg.ID {
		return
	}
	if err := r.fireHeartbeatTimers(); err != nil {
		r.log.Warn("failed to start the election; waiting for Raft's timer", "error", err)
	}
}
