package gossip

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/hashicorp/memberlist"
	"github.com/oklog/ulid/v2"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/fitness"
)

// A node describes itself in memberlist's metadata, which holds at most 512 bytes:
//
//	+---------+-------+------------------+------------+------+------+
//	| version | flags | bootstrap expect | cluster id | zone | host |
//	| 1 byte  | 1     | uvarint          | string     | str. | str. |
//	+---------+-------+------------------+------------+------+------+
//	| raft addr | unused    | unused    | gossip addr | start time | fitness |
//	+-----------+-----------+-----------+-------------+------------+---------+
//
// A string is a uvarint length followed by its bytes. An address is a string; if it starts with ":", the host field is
// prepended. The unused addresses are empty, because client listeners are stored in the cluster's metadata. The start
// time is an optional uvarint, and the fitness an optional string. Any bytes after them belong to later versions and are
// ignored. The node's name in memberlist is "<node id>/<incarnation>".
const (
	metaVersion = 1

	flagFresh         = 1 << 0
	flagRegistered    = 1 << 1
	flagLeaving       = 1 << 2
	flagFailed        = 1 << 3
	flagRejectsWrites = 1 << 4

	maxMetaStringBytes = 300
	maxBootstrapExpect = 1 << 16
)

var errBadMeta = errors.New("invalid gossip metadata")

// Member is a node as gossip sees it.
type Member struct {
	NodeID string
	// Incarnation is the ULID that was generated with the node's data directory.
	Incarnation string
	// ClusterID is empty as long as the node belongs to no cluster.
	ClusterID string
	Zone      string
	// RaftAddr and GossipAddr are host:port addresses. The host may be a DNS name.
	RaftAddr, GossipAddr string
	// Fresh is set while the node belongs to no cluster.
	Fresh bool
	// Registered is set once the node has registered with its cluster since it started.
	Registered bool
	// Leaving is set while the node shuts down. A leaving node must not become a leader.
	Leaving bool
	// Failed is set while the node stops because of a fatal error.
	Failed bool
	// RejectsWrites is set while the node's disk or log is full. Older versions neither set nor read it.
	RejectsWrites bool
	// StartedMs is the Unix time in milliseconds at which the process started. It is zero for older versions.
	StartedMs uint64
	// BootstrapExpect is the number of fresh nodes that this node waits for before it bootstraps a cluster.
	BootstrapExpect int

	fitness fitness.State
}

func (m *Member) name() string { return m.NodeID + "/" + m.Incarnation }

func validNodeID(s string) bool { return fsm.ValidateNodeID(s) == nil }

func validIncarnation(s string) bool {
	_, err := ulid.ParseStrict(s)
	return err == nil
}

// encodeMeta returns memberlist's metadata for m, or ErrMetaTooLong if it does not fit.
func encodeMeta(m *Member) ([]byte, error) {
	host, _, err := net.SplitHostPort(m.RaftAddr)
	if err != nil {
		host = ""
	}
	var flags byte
	if m.Fresh {
		flags |= flagFresh
	}
	if m.Registered {
		flags |= flagRegistered
	}
	if m.Leaving {
		flags |= flagLeaving
	}
	if m.Failed {
		flags |= flagFailed
	}
	if m.RejectsWrites {
		flags |= flagRejectsWrites
	}
	b := []byte{metaVersion, flags}
	b = binary.AppendUvarint(b, uint64(max(m.BootstrapExpect, 0)))
	b = appendString(b, m.ClusterID)
	b = appendString(b, m.Zone)
	b = appendString(b, host)
	for _, a := range []string{m.RaftAddr, "", "", m.GossipAddr} {
		h, port, err := net.SplitHostPort(a)
		if err == nil && h == host && host != "" {
			a = ":" + port
		}
		b = appendString(b, a)
	}
	if len(b) > memberlist.MetaMaxSize {
		return nil, fmt.Errorf("%w: got %d bytes; the limit is %d", ErrMetaTooLong, len(b), memberlist.MetaMaxSize)
	}
	// Addresses that fit in older versions must still fit, so the optional fields are omitted if they do not.
	started := binary.AppendUvarint(b, m.StartedMs)
	if all := appendString(started, encodeFitness(&m.fitness)); m.fitness.Known && len(all) <= memberlist.MetaMaxSize {
		return all, nil
	}
	if m.StartedMs != 0 && len(started) <= memberlist.MetaMaxSize {
		return started, nil
	}
	return b, nil
}

func appendString(b []byte, s string) []byte {
	b = binary.AppendUvarint(b, uint64(len(s)))
	return append(b, s...)
}

// decodeMember reads a member from its memberlist name and metadata.
func decodeMember(name string, meta []byte) (Member, error) {
	var m Member
	var ok bool
	m.NodeID, m.Incarnation, ok = strings.Cut(name, "/")
	if !ok || !validNodeID(m.NodeID) || !validIncarnation(m.Incarnation) {
		return Member{}, fmt.Errorf("%w: malformed node name %q", errBadMeta, name)
	}
	if len(meta) < 2 || len(meta) > memberlist.MetaMaxSize {
		return Member{}, fmt.Errorf("%w: got %d bytes; must be between 2 and %d", errBadMeta, len(meta), memberlist.MetaMaxSize)
	}
	if meta[0] < metaVersion {
		return Member{}, fmt.Errorf("%w: unsupported version %d", errBadMeta, meta[0])
	}
	m.Fresh = meta[1]&flagFresh != 0
	m.Registered = meta[1]&flagRegistered != 0
	m.Leaving = meta[1]&flagLeaving != 0
	m.Failed = meta[1]&flagFailed != 0
	m.RejectsWrites = meta[1]&flagRejectsWrites != 0
	d := metaDecoder{b: meta[2:]}
	expect := d.uvarint()
	m.ClusterID = d.string()
	m.Zone = d.string()
	host := d.string()
	var unused string
	for _, a := range []*string{&m.RaftAddr, &unused, &unused, &m.GossipAddr} {
		*a = d.string()
		if _, port, err := net.SplitHostPort(*a); err == nil && host != "" && (*a)[0] == ':' {
			*a = net.JoinHostPort(host, port)
		}
	}
	if len(d.b) > 0 {
		m.StartedMs = d.uvarint()
		m.fitness = decodeFitness(d.b)
	}
	if d.failed || expect > maxBootstrapExpect {
		return Member{}, fmt.Errorf("%w: a field is truncated or out of range", errBadMeta)
	}
	m.BootstrapExpect = int(expect)
	return m, nil
}

type metaDecoder struct {
	b      []byte
	failed bool
}

func (d *metaDecoder) uvarint() uint64 {
	v, n := binary.Uvarint(d.b)
	if n <= 0 {
		d.failed = true
		d.b = nil
		return 0
	}
	d.b = d.b[n:]
	return v
}

func (d *metaDecoder) string() string {
	n := d.uvarint()
	if n > maxMetaStringBytes || n > uint64(len(d.b)) {
		d.failed = true
		d.b = nil
		return ""
	}
	s := string(d.b[:n])
	d.b = d.b[n:]
	return s
}
