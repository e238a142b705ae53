package transport

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
)

// The layout of a preface (docs/internals/format/raft-preface.md), with big-endian integers:
//
//	+-----------+-----------+--------+---------------+-----------------+------------------+
//	| "SHN" (3) | version 1 | kind 1 | group int64 8 | cluster uint8+n | replica uint8+n  |
//	+-----------+-----------+--------+---------------+-----------------+------------------+
//
// The receiver responds with one byte. Zero accepts the connection. Any other value rejects it, and the receiver then
// closes it.
const (
	prefaceMagic   = "SHN"
	prefaceVersion = 1
	prefaceFixed   = 3 + 1 + 1 + 8
)

type kind byte

const (
	kindRaft kind = 1
	kindRPC  kind = 2
	kindEcho kind = 3
)

// prefaceStatus is the receiver's response to a preface.
type prefaceStatus byte

const (
	accepted prefaceStatus = iota
	rejectedVersion
	rejectedCluster
	rejectedGroup
	rejectedReplica
	rejectedPlaintext
)

// PlaintextRejection is what a node that requires TLS sends in response to a plaintext preface.
const PlaintextRejection = string(rune(rejectedPlaintext))

// The errors that a dialer gets when its preface is rejected.
var (
	// ErrWrongCluster means that the other node belongs to another cluster.
	ErrWrongCluster = errors.New("the other node belongs to another cluster")
	// ErrNoReplica means that the addressed replica is not running on the other node.
	ErrNoReplica = errors.New("the replica is not running on the other node")
	// ErrVersion means that the other node does not support this version of the preface.
	ErrVersion = errors.New("the other node uses a different version of the node protocol")
	// ErrPlaintext means that the other node requires TLS.
	ErrPlaintext = errors.New("the other node requires TLS (--tls-mode)")
	errPreface   = errors.New("invalid connection preface")
)

func (r prefaceStatus) err() error {
	switch r {
	case accepted:
		return nil
	case rejectedCluster:
		return ErrWrongCluster
	case rejectedGroup, rejectedReplica:
		return ErrNoReplica
	case rejectedVersion:
		return ErrVersion
	case rejectedPlaintext:
		return ErrPlaintext
	default:
		return fmt.Errorf("%w: unexpected response %d", errPreface, byte(r))
	}
}

// preface names the purpose of a connection.
type preface struct {
	kind      kind
	group     Group
	clusterID string
	replicaID string
}

func (p preface) encode() ([]byte, error) {
	if len(p.clusterID) > 255 || len(p.replicaID) > 255 {
		return nil, fmt.Errorf("cluster id %q or replica id %q is longer than 255 bytes", p.clusterID, p.replicaID)
	}
	b := append([]byte(prefaceMagic), prefaceVersion, byte(p.kind))
	b = binary.BigEndian.AppendUint64(b, uint64(p.group.number))
	b = append(append(b, byte(len(p.clusterID))), p.clusterID...)
	return append(append(b, byte(len(p.replicaID))), p.replicaID...), nil
}

// readPreface reads exactly the preface, which is at most about 500 bytes.
func readPreface(r io.Reader) (preface, error) {
	var fixed [prefaceFixed]byte
	if _, err := io.ReadFull(r, fixed[:]); err != nil {
		return preface{}, err
	}
	if string(fixed[:3]) != prefaceMagic {
		return preface{}, errPreface
	}
	if fixed[3] != prefaceVersion {
		return preface{}, ErrVersion
	}
	p := preface{kind: kind(fixed[4]), group: Group{int64(binary.BigEndian.Uint64(fixed[5:]))}}
	if p.kind != kindRaft && p.kind != kindRPC && p.kind != kindEcho {
		return preface{}, errPreface
	}
	var err error
	if p.clusterID, err = readShortString(r); err != nil {
		return preface{}, err
	}
	p.replicaID, err = readShortString(r)
	return p, err
}

func readShortString(r io.Reader) (string, error) {
	var n [1]byte
	if _, err := io.ReadFull(r, n[:]); err != nil {
		return "", err
	}
	b := make([]byte, n[0])
	_, err := io.ReadFull(r, b)
	return string(b), err
}
