package transport

import (
	"bufio"
	"errors"
	"fmt"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"
)

const (
	// maxEntries is the largest MaxAppendEntries that hashicorp/raft accepts.
	maxEntries = 1024
	// packCount masks the count in the first byte of a short map or array.
	packCount = 0x0f
	// packLength masks the length in the first byte of a short string.
	packLength = 0x1f
)

var errMalformedAppend = errors.New("malformed AppendEntries")

// decoder decodes AppendEntries requests. It uses the msgpack library for the values but checks the lengths itself,
// because hashicorp/raft trusts them. A corrupt length would make it allocate 128 MiB for the entry list, or 4 GiB for
// a timestamp.
type decoder struct {
	in     *bufio.Reader
	values *codec.Decoder // reads from in without buffering ahead
	name   []byte         // name of the current field
}

// decodeAppend decodes a request and verifies its checksum. The requests of older releases may have none.
func decodeAppend(in *bufio.Reader, values *codec.Decoder) (*raft.AppendEntriesRequest, error) {
	d, a := decoder{in: in, values: values, name: make([]byte, 0, 32)}, new(raft.AppendEntriesRequest)
	var sum *uint64
	err := d.fields(func() (err error) {
		switch string(d.name) {
		case "Checksum":
			sum = new(uint64)
			return values.Decode(sum)
		case "Entries":
			a.Entries, err = d.entries()
			return err
		default:
			return values.Decode(requestField(a, d.name))
		}
	})
	if err != nil {
		return nil, err
	}
	if a.ProtocolVersion < 0 {
		return nil, errMalformedAppend
	}
	if sum != nil {
		if computed := checksum(a); uint64(computed) != *sum {
			return nil, fmt.Errorf("%w in AppendEntries with %d entries after index %d: received %08x, computed %08x",
				errChecksum, len(a.Entries), a.PrevLogEntry, *sum, computed)
		}
	}
	return a, nil
}

// fields decodes a struct, and calls readValue after each field name.
func (d *decoder) fields(readValue func() error) error {
	first, err := d.in.ReadByte()
	if err != nil {
		return err
	}
	if first&^packCount != packMap {
		return errMalformedAppend
	}
	for range first & packCount {
		if err := d.readName(); err != nil {
			return err
		}
		if err := readValue(); err != nil {
			return err
		}
	}
	return nil
}

// readName reads the name of a field. Every release sends short strings, which need none of the library's reflection.
func (d *decoder) readName() error {
	first, err := d.in.Peek(1)
	if err != nil {
		return err
	}
	if first[0]&^packLength != packString {
		return d.values.Decode(&d.name)
	}
	b, err := d.in.Peek(1 + int(first[0]&packLength))
	if err != nil {
		return err
	}
	d.name = append(d.name[:0], b[1:]...)
	_, err = d.in.Discard(len(b))
	return err
}

// requestField returns the destination for a field's value. Unknown fields from later versions are discarded.
func requestField(a *raft.AppendEntriesRequest, name []byte) any {
	switch string(name) {
	case "ProtocolVersion":
		return &a.ProtocolVersion
	case "ID":
		return &a.ID
	case "Addr":
		return &a.Addr
	case "Leader":
		return &a.Leader //nolint:staticcheck // the library still sets it
	case "Term":
		return &a.Term
	case "PrevLogEntry":
		return &a.PrevLogEntry
	case "PrevLogTerm":
		return &a.PrevLogTerm
	case "LeaderCommitIndex":
		return &a.LeaderCommitIndex
	default:
		return new(codec.Raw)
	}
}

func (d *decoder) entries() ([]*raft.Log, error) {
	first, err := d.in.ReadByte()
	if err != nil || first == packNil {
		return nil, err
	}
	count, countBytes := uint32(0), 0
	switch {
	case first&^packCount == packArray:
		count = uint32(first & packCount)
	case first == packArray16:
		countBytes = 2
	case first == packArray32:
		countBytes = 4
	default:
		return nil, errMalformedAppend
	}
	for range countBytes {
		b, err := d.in.ReadByte()
		if err != nil {
			return nil, err
		}
		count = count<<8 | uint32(b)
	}
	if count > maxEntries {
		return nil, fmt.Errorf("%w: got %d entries; the limit is %d", errMalformedAppend, count, maxEntries)
	}
	entries := make([]*raft.Log, count)
	for i := range entries {
		entries[i] = new(raft.Log)
		if err := d.fields(func() error { return d.entryValue(entries[i]) }); err != nil {
			return nil, err
		}
	}
	return entries, nil
}

func (d *decoder) entryValue(l *raft.Log) error {
	switch string(d.name) {
	case "Index":
		return d.values.Decode(&l.Index)
	case "Term":
		return d.values.Decode(&l.Term)
	case "Type":
		return d.values.Decode(&l.Type)
	case "Data":
		return d.values.Decode(&l.Data)
	case "Extensions":
		return d.values.Decode(&l.Extensions)
	case "AppendedAt":
		first, err := d.in.Peek(1)
		if err != nil {
			return err
		}
		if first[0] == packBytes32 || first[0] == packString32 {
			return errMalformedAppend
		}
		return d.values.Decode(&l.AppendedAt)
	default:
		return d.values.Decode(new(codec.Raw))
	}
}
