package group

import (
	"encoding/binary"
	"errors"
	"fmt"
)

// Offset is a committed offset: the next offset that a group will read from a partition.
type Offset struct {
	PartitionID uint64
	Offset      int64
	// Metadata is an arbitrary string supplied by the client.
	Metadata string

	// Kafka is set if a Kafka client committed the offset while the cluster was at fsm.FeatureLevelKafkaRules or above.
	// Such an offset may be negative. The fields below are set only if Kafka is set.
	Kafka bool
	// LeaderEpoch is the leader epoch of the last consumed record, or -1.
	LeaderEpoch int32
	// ExpiresMs is the Unix time in milliseconds at which the commit's retention time ends, or 0 if the commit
	// specified no retention time.
	ExpiresMs int64
}

// Committer identifies the member that commits, and its epoch. The zero value is a non-member, which may commit only
// while the group is empty.
type Committer struct {
	MemberID string
	Epoch    int32
	// Sequence increases with every commit of the member, and stays the same when a commit is retried. It is 0 if the
	// client sends none.
	Sequence int64
}

// IsExternal reports whether a commit is a valid one without membership. Its epoch is then ignored.
func (c Committer) IsExternal() bool { return c.MemberID == "" && c.Sequence == 0 }

// Commit is a set of offsets that is committed atomically for a group.
type Commit struct {
	Group     string
	Committer Committer
	Offsets   []Offset
	// Kafka selects Kafka's rules for validating the member. Such a commit is written to the log with Command.Encode
	// instead of Commit.Encode.
	Kafka bool
	// LimitGrowthOnly exempts the commit from the shard's limit on offsets unless it adds a partition, so that groups keep
	// working in a full shard. It requires fsm.FeatureLevelSafeguards, and only Command.Encode preserves it.
	LimitGrowthOnly bool

	// save is set for a reset. The log has it as Command.Save.
	save *Save
	// revision is Command.Revision.
	revision string
}

// Kind is the type of a log entry that changes groups (see docs/internals/format/shard-entry.md).
type Kind byte

// The entry kinds. Each of the three commit kinds extends the previous one. A commit is encoded with the simplest kind
// that can hold all of the commit's fields.
const (
	KindCommit         Kind = 2
	KindCommand        Kind = 5
	KindMemberCommit   Kind = 6 // adds the member id and epoch
	KindNumberedCommit Kind = 8 // also adds the commit sequence
)

// errCorrupt is wrapped by every failure to decode a commit.
var errCorrupt = errors.New("commit is corrupt")

// Encode returns the kind and body of the commit's log entry. The body contains the sequence and the member if they are
// set, followed by the group name and the offsets.
func (c *Commit) Encode() (Kind, []byte) {
	kind, body := KindCommit, []byte(nil)
	if c.Committer.Sequence > 0 {
		kind, body = KindNumberedCommit, binary.BigEndian.AppendUint64(nil, uint64(c.Committer.Sequence))
	}
	if c.Committer.MemberID != "" {
		if kind == KindCommit {
			kind = KindMemberCommit
		}
		body = binary.BigEndian.AppendUint32(appendString(body, c.Committer.MemberID), uint32(c.Committer.Epoch))
	}
	body = appendString(body, c.Group)
	for _, o := range c.Offsets {
		body = binary.BigEndian.AppendUint64(body, o.PartitionID)
		body = binary.BigEndian.AppendUint64(body, uint64(o.Offset))
		body = appendString(body, o.Metadata)
	}
	return kind, body
}

// DecodeCommit is the inverse of Encode.
func DecodeCommit(kind Kind, body []byte) (c Commit, err error) {
	if kind == KindNumberedCommit {
		if len(body) < 8 {
			return c, fmt.Errorf("%w: got %d bytes, but the sequence number needs 8", errCorrupt, len(body))
		}
		if c.Committer.Sequence = int64(binary.BigEndian.Uint64(body)); c.Committer.Sequence <= 0 {
			return c, fmt.Errorf("%w: invalid sequence %d", errCorrupt, c.Committer.Sequence)
		}
		body = body[8:]
	}
	if kind != KindCommit {
		if c.Committer.MemberID, body, err = readString(body); err != nil {
			return c, err
		}
		if c.Committer.MemberID == "" {
			return c, fmt.Errorf("%w: member id is empty", errCorrupt)
		}
		if len(body) < 4 {
			return c, fmt.Errorf("%w: epoch of member %q is truncated", errCorrupt, c.Committer.MemberID)
		}
		c.Committer.Epoch, body = int32(binary.BigEndian.Uint32(body)), body[4:]
	}
	if c.Group, body, err = readString(body); err != nil {
		return c, err
	}
	for len(body) > 0 {
		if len(body) < 16 {
			return c, fmt.Errorf("%w: an offset of group %q is truncated", errCorrupt, c.Group)
		}
		o := Offset{PartitionID: binary.BigEndian.Uint64(body), Offset: int64(binary.BigEndian.Uint64(body[8:]))}
		if o.Metadata, body, err = readString(body[16:]); err != nil {
			return c, err
		}
		c.Offsets = append(c.Offsets, o)
	}
	return c, nil
}

func appendString(dst []byte, s string) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(s))), s...)
}

func readString(b []byte) (string, []byte, error) {
	n, size := binary.Uvarint(b)
	if size <= 0 || n > uint64(len(b)-size) {
		return "", nil, fmt.Errorf("%w: a string is truncated", errCorrupt)
	}
	end := size + int(n)
	return string(b[size:end]), b[end:], nil
}
