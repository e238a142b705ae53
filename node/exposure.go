package node

// A cluster that starts on loopback or with --insecure has the security mode off. If its node later moves to the
// network, enforcing ACLs would lock out its applications, and keeping the mode would ignore its ACLs. The operator
// must therefore choose. A node that was already on the network is not affected, so an upgrade changes nothing.

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/streamhouse/streamhouse/cluster/bootstrap"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/disk"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/node/config"
)

// exposure is the content of the file in the data directory that says how the node last served its clients.
type exposure string

const (
	// exposureUnknown means that the directory is new, or was last used by a release without the file.
	exposureUnknown exposure = ""
	// exposureTrusted means that the node ran on loopback or with --insecure.
	exposureTrusted exposure = "trusted\n"
	exposureNetwork exposure = "network\n"

	exposureFileName = "exposure"
	setModeInterval  = 200 * time.Millisecond
)

var errModeNotChosen = errors.New("this node ran on loopback or with --insecure, or starts a recovered cluster, and the security mode is off, " +
	"so on the network it would ignore all ACLs; set --initial-security to enforce, observe or off")

func readExposure(dataDir string) exposure {
	text, err := os.ReadFile(filepath.Join(dataDir, exposureFileName))
	switch {
	case errors.Is(err, os.ErrNotExist):
		return exposureUnknown
	case exposure(text) == exposureNetwork:
		return exposureNetwork
	}
	return exposureTrusted // If the file is unreadable, asking for a choice is the safe mistake.
}

// recordExposure only logs an error, because a node with a full disk must still start.
func (n *Node) recordExposure(e exposure) {
	if readExposure(n.cfg.DataDir) == e {
		return
	}
	if err := disk.WriteFile(filepath.Join(n.cfg.DataDir, exposureFileName), []byte(e), 0o644); err != nil {
		n.log.Warn("failed to record whether the node is on the network; retrying at the next start", "error", err)
	}
}

// holdClientsIfMoved makes clients wait for chooseMode if the node may have moved to the network.
func (n *Node) holdClientsIfMoved(context.Context, *stack) error {
	id := n.identity.Get()
	switch previous := readExposure(n.cfg.DataDir); {
	case !n.cfg.OnNetwork():
		n.recordExposure(exposureTrusted)
	case previous == exposureTrusted, previous == exposureUnknown && id.IsOnlyVoter():
		n.metadata.modeChosen = make(chan struct{})
	case previous == exposureUnknown && n.leavesPeersOnLoopback(&id):
		n.recordExposure(exposureTrusted) // The peers may move too, which would overwrite the evidence.
		n.metadata.modeChosen = make(chan struct{})
	default:
		n.recordExposure(exposureNetwork)
	}
	return nil
}

// leavesPeersOnLoopback reports whether the node last knew all other nodes under loopback addresses, and now advertises
// another address to them. Unlike leavesLoopback, it needs no quorum.
func (n *Node) leavesPeersOnLoopback(id *bootstrap.Identity) bool {
	for _, p := range id.Peers {
		if !config.AllLoopback(p.RaftAddr, p.GossipAddr) {
			return false
		}
	}
	return len(id.Peers) > 0 && !config.AllLoopback(n.cfg.Advertised(n.cfg.RaftAddr), n.cfg.Advertised(n.cfg.GossipAddr))
}

// holdClientsIfACLsAreIgnored treats a recovery as a move to the network if the cluster has ACLs and the mode off,
// because the lost nodes may have run on loopback. No client reads modeChosen before the metadata group is open.
func (n *Node) holdClientsIfACLsAreIgnored(recovered *fsm.View) {
	if s := recovered.Access(); n.cfg.OnNetwork() && s.Mode() == access.Off && len(s.ACLs()) > 0 {
		n.recordExposure(exposureTrusted)
		n.metadata.modeChosen = make(chan struct{})
	}
}

// chooseMode ends the wait of the clients. It stops the node if the mode is off and the operator has not chosen
// one. The only voter finds that out before it registers its new addresses, which would overwrite the evidence of its
// move. Other nodes need the rest of their components to catch up, so they decide in the background.
func (n *Node) chooseMode(ctx context.Context, st *stack) error {
	if n.metadata.modeChosen == nil {
		return nil
	}
	admitClients := func() {
		n.recordExposure(exposureNetwork)
		close(n.metadata.modeChosen)
	}
	if id := n.identity.Get(); id.IsOnlyVoter() {
		if err := n.group.Barrier(ctx); err != nil {
			return err
		}
		if readExposure(n.cfg.DataDir) == exposureUnknown && !n.leavesLoopback(n.group.View()) {
			admitClients()
			return nil
		}
		n.recordExposure(exposureTrusted)
		if n.auth.Mode() == access.Off && n.cfg.ChosenSecurity() == "" {
			return errModeNotChosen
		}
	}
	st.push("security mode", serve(ctx, "security mode", n.fatal, func(ctx context.Context) error {
		err := n.setChosenMode(context.WithValue(ctx, choosingModeKey{}, true))
		if err == nil {
			admitClients()
		}
		return err
	}).stop)
	return nil
}

// leavesLoopback reports whether the node is registered only with loopback addresses, and now advertises another one. A
// node that has always listened on the network may advertise loopback addresses, for example in a container.
func (n *Node) leavesLoopback(view *fsm.View) bool {
	before, registered := view.Node(n.cfg.NodeID)
	if !registered {
		return false
	}
	now := n.gossip.Self()
	return config.AllLoopback(append(slices.Collect(maps.Values(before.Listeners)), before.RaftAddr, before.GossipAddr)...) &&
		!config.AllLoopback(append(slices.Collect(maps.Values(n.listeners)), now.RaftAddr, now.GossipAddr)...)
}

// setChosenMode waits for the metadata, and replaces the mode off with that of --initial-security. It retries, because
// the cluster may have to elect a leader or to raise its feature level first.
func (n *Node) setChosenMode(ctx context.Context) error {
	if err := n.metadata.Barrier(ctx); err != nil {
		return err
	}
	chosen := n.cfg.ChosenSecurity()
	for logged := ""; n.auth.Mode() == access.Off && chosen != access.Off; {
		if chosen == "" {
			return errModeNotChosen
		}
		err := n.auth.Admin().SetInitialMode(ctx, chosen)
		if err == nil {
			break
		}
		if ctx.Err() == nil && err.Error() != logged {
			logged = err.Error()
			n.log.Warn("failed to set the mode of --initial-security; retrying, and serving no clients until then", "error", err)
		}
		if err := pause.For(ctx, setModeInterval); err != nil {
			return fmt.Errorf("set the mode %s: %w", chosen, err)
		}
	}
	return nil
}
