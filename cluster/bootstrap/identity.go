package bootstrap

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"

	"github.com/oklog/ulid/v2"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/disk"
)

const (
	identityFileName = "node.json"
	identityVersion  = 1
)

// Identity is the content of node.json. The file is small and is always rewritten in full.
type Identity struct {
	Version int    `json:"version"`
	NodeID  string `json:"node_id"`
	// Incarnation is generated with the data directory, so a wiped node has a new one.
	Incarnation string `json:"incarnation"`
	ClusterName string `json:"cluster_name"`
	// ClusterID is empty until the node has bootstrapped or joined a cluster.
	ClusterID string `json:"cluster_id,omitempty"`
	// MetadataReplicaID names the replica whose files are in meta/. If it is set and the files are missing, the replica
	// is lost.
	MetadataReplicaID string `json:"metadata_replica_id,omitempty"`
	// Bootstrapping is set while this node bootstraps the cluster and is its only member.
	Bootstrapping bool `json:"founding,omitempty"`
	// Registered is set once the node is in the cluster's metadata. A registered node that is later missing from the
	// metadata has been removed.
	Registered bool `json:"registered,omitempty"`
	// RecoveryID is the recovery epoch in which this node started or joined the cluster. It is empty if the cluster had
	// never been recovered.
	RecoveryID string `json:"recovery_id,omitempty"`
	// MetadataVoters and Peers are the last known voters and peers. After a restart, the node uses them to find the
	// cluster and to decide whether other nodes can rebuild a corrupt replica.
	MetadataVoters []string   `json:"metadata_voters,omitempty"`
	Peers          []peerAddr `json:"peers,omitempty"`
	// Sum is the CRC32C of the file; see encodeIdentity.
	Sum string `json:"crc32c,omitempty"`
}

// peerAddr holds the last known addresses of another node.
type peerAddr struct {
	NodeID     string `json:"node_id"`
	RaftAddr   string `json:"raft_addr"`
	GossipAddr string `json:"gossip_addr"`
}

// hasOtherVoters reports whether the metadata group has voters on other nodes.
func (id *Identity) hasOtherVoters() bool {
	return slices.ContainsFunc(id.MetadataVoters, func(r string) bool {
		return fsm.NodeOf(r) != id.NodeID
	})
}

// IsOnlyVoter reports whether this node was the metadata group's only voter when it last ran.
func (id *Identity) IsOnlyVoter() bool { return len(id.MetadataVoters) > 0 && !id.hasOtherVoters() }

// IdentityFile provides synchronized access to node.json.
type IdentityFile struct {
	dir string

	// writeMu serializes updates, and is acquired before mu. Readers, which include the lookups of the peers' addresses,
	// do not wait for the disk.
	writeMu sync.Mutex

	mu sync.Mutex
	id Identity // guarded by mu
}

// OpenIdentity reads or creates node.json. If the file has a different node id or cluster name, the error explains how
// to fix the mismatch.
func OpenIdentity(dir, nodeID, clusterName string) (*IdentityFile, error) {
	if err := finishSetAside(dir); err != nil {
		return nil, fmt.Errorf("--data-dir %s: %w", dir, err)
	}
	f, err := readIdentity(dir, nodeID, clusterName)
	if errors.Is(err, fs.ErrNotExist) {
		return createIdentity(dir, nodeID, clusterName)
	}
	return f, err
}

// CheckIdentity validates a data directory as OpenIdentity does, but writes nothing.
func CheckIdentity(dir, nodeID, clusterName string) error {
	if _, err := os.Stat(filepath.Join(dir, movingDirName)); err == nil {
		return nil // The next start finishes moving the files aside.
	}
	_, err := readIdentity(dir, nodeID, clusterName)
	if errors.Is(err, fs.ErrNotExist) {
		return checkNoLogs(dir)
	}
	return err
}

func readIdentity(dir, nodeID, clusterName string) (*IdentityFile, error) {
	path := filepath.Join(dir, identityFileName)
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("--data-dir %s: %w", dir, err)
	}
	id, err := decodeIdentity(data)
	if err != nil {
		return nil, fmt.Errorf("%s is corrupt: %w; restore it, or empty the directory to rejoin as a new node", path, err)
	}
	switch {
	case id.Version > identityVersion:
		return nil, fmt.Errorf("%s has version %d, but this binary supports up to version %d; upgrade the binary", path, id.Version, identityVersion)
	case id.Version < 1 || id.NodeID == "" || id.Incarnation == "":
		return nil, fmt.Errorf("%s is corrupt; restore it, or empty the directory to rejoin as a new node", path)
	case id.NodeID != nodeID:
		return nil, fmt.Errorf("--node-id %s: --data-dir %s belongs to node %s; use that id or another directory", nodeID, dir, id.NodeID)
	case id.ClusterName != clusterName:
		return nil, fmt.Errorf("--cluster-name %s: --data-dir %s belongs to cluster %s; use that name or another directory", clusterName, dir, id.ClusterName)
	}
	return &IdentityFile{dir: dir, id: id}, nil
}

// StoredNodeID returns the id of the node that owns a data directory, or "" if node.json is unreadable. Use
// OpenIdentity to get the read error.
func StoredNodeID(dir string) string {
	data, err := os.ReadFile(filepath.Join(dir, identityFileName))
	if err != nil {
		return ""
	}
	id, err := decodeIdentity(data)
	if err != nil {
		return ""
	}
	return id.NodeID
}

// HoldsNode reports whether a directory has, or may have, the files of a node. They need not be intact or readable.
func HoldsNode(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, identityFileName))
	if errors.Is(err, fs.ErrNotExist) {
		return checkNoLogs(dir) != nil
	}
	return !errors.Is(err, syscall.ENOTDIR)
}

// checkNoLogs rejects a directory that has Raft logs but no node.json, because it is not a new directory.
func checkNoLogs(dir string) error {
	for _, sub := range []string{"meta", "shards"} {
		entries, err := os.ReadDir(filepath.Join(dir, sub))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("--data-dir %s: %w", dir, err)
		}
		if len(entries) > 0 {
			return fmt.Errorf("--data-dir %s: contains %s but no %s; restore the file, or empty the directory to rejoin as a new node", dir, sub, identityFileName)
		}
	}
	return nil
}

// createIdentity creates node.json with a new incarnation.
func createIdentity(dir, nodeID, clusterName string) (*IdentityFile, error) {
	if err := checkNoLogs(dir); err != nil {
		return nil, err
	}
	f := &IdentityFile{dir: dir, id: Identity{
		Version:     identityVersion,
		NodeID:      nodeID,
		Incarnation: ulid.Make().String(),
		ClusterName: clusterName,
	}}
	if err := writeIdentity(dir, &f.id); err != nil {
		return nil, err
	}
	return f, nil
}

// Get returns a copy of node.json.
func (f *IdentityFile) Get() Identity {
	f.mu.Lock()
	defer f.mu.Unlock()
	id := f.id
	id.Peers = slices.Clone(id.Peers)
	id.MetadataVoters = slices.Clone(id.MetadataVoters)
	return id
}

// update changes node.json. If the write fails, the in-memory identity is unchanged.
func (f *IdentityFile) update(change func(*Identity)) error {
	f.writeMu.Lock()
	defer f.writeMu.Unlock()
	id := f.Get()
	change(&id)
	if err := writeIdentity(f.dir, &id); err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.id = id
	return nil
}

// writeIdentity replaces node.json atomically and durably.
func writeIdentity(dir string, id *Identity) error {
	data, err := encodeIdentity(id)
	if err != nil {
		return err
	}
	path := filepath.Join(dir, identityFileName)
	if err := disk.WriteFile(path, data, 0o644); err != nil {
		return fmt.Errorf("--data-dir %s: %w", dir, err)
	}
	return nil
}

// newReplicaID generates an id for a new replica on this node.
func newReplicaID(nodeID string) string { return nodeID + "/" + ulid.Make().String() }
