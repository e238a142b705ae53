package bootstrap

import (
	"log/slog"

	"github.com/streamhouse/streamhouse/cluster/gossip"
	"github.com/streamhouse/streamhouse/cluster/peer"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/object"
)

// Config holds what a node needs to bootstrap or join a cluster. All fields except AutoShards and BootstrapExpect are
// required.
type Config struct {
	NodeID, ClusterName string
	// DataDir is the node's data directory, and ObjectStore is the URL of the object store.
	DataDir, ObjectStore string
	// Shards is the number of shards of a new cluster.
	Shards int
	// AutoShards lets a new cluster add shards as nodes join.
	AutoShards bool
	// SecurityMode is the security mode of a new cluster.
	SecurityMode string
	// BootstrapExpect is the number of fresh nodes that bootstrap a cluster together. If it is 0, the node only joins.
	BootstrapExpect int
	// Listeners maps listener names to the node's client addresses.
	Listeners map[string]string

	Identity *IdentityFile
	Gossip   *gossip.Gossip
	Peers    *peer.Pool
	Bucket   object.Bucket
	// OnWait is called with a description of what the node is waiting for.
	OnWait func(thing string)
	// OnRecovery is called with the metadata of a recovered cluster before this node starts it. It may be nil.
	OnRecovery func(*fsm.View)
	Logger     *slog.Logger
}
