package transport

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"github.com/hashicorp/go-msgpack/v2/codec"
)

// A message is a response, or any request but AppendEntries. It is the library's struct with one more field, which older
// releases skip (docs/internals/format/raft-preface.md):
//
//	| map header | checksumField | length of the fields, uint32 | CRC32C, uint32 | the library's fields |
const (
	checksumField      = "\xa8Checksum\xcf"
	messageHeaderBytes = 1 + len(checksumField) + 8
	// anyResponse stands for the type of the RPC in the checksum of a response.
	anyResponse byte = 0xff
)

// messageSum returns the value of a message's Checksum field. It covers the type of the RPC, because one flipped bit
// would turn RequestVote into a valid TimeoutNow.
func messageSum(kind, mapHeader byte, fields []byte) uint64 {
	crc := crc32.Update(crc32.Checksum([]byte{kind, mapHeader}, castagnoli), castagnoli, fields)
	return uint64(len(fields))<<32 | uint64(crc)
}

// messageEncoder encodes messages. The zero value is ready to use.
type messageEncoder struct {
	enc   *codec.Encoder
	plain []byte // the library's encoding of the last message
}

// appendTo appends a message to dst.
func (e *messageEncoder) appendTo(dst []byte, kind byte, message any) ([]byte, error) {
	if e.enc == nil {
		e.enc = codec.NewEncoderBytes(&e.plain, msgpack())
	}
	e.enc.ResetBytes(&e.plain)
	if err := e.enc.Encode(message); err != nil {
		return nil, err
	}
	if e.plain[0] == packNil { // An error may come without a response.
		return append(dst, packNil), nil
	}
	mapHeader, fields := e.plain[0]+1, e.plain[1:]
	dst = append(append(dst, mapHeader), checksumField...)
	return append(binary.BigEndian.AppendUint64(dst, messageSum(kind, mapHeader, fields)), fields...), nil
}

// decodeMessage verifies the checksum of the next message, if it has one, and decodes the message. dec must read from in.
func decodeMessage(in *bufio.Reader, dec *codec.Decoder, kind byte, message any) error {
	if err := verifyMessage(in, kind); err != nil {
		return err
	}
	return dec.Decode(message)
}

func verifyMessage(in *bufio.Reader, kind byte) error {
	if b, err := in.Peek(1); err != nil || b[0] == packNil {
		return err
	}
	b, err := in.Peek(messageHeaderBytes) // The field names alone make each of the library's structs longer.
	if err != nil || string(b[1:1+len(checksumField)]) != checksumField {
		return err
	}
	received := binary.BigEndian.Uint64(b[1+len(checksumField):])
	length := received >> 32
	if length > uint64(in.Size()-messageHeaderBytes) {
		return fmt.Errorf("%w: the message claims to have %d bytes", errChecksum, length)
	}
	if b, err = in.Peek(messageHeaderBytes + int(length)); err != nil {
		return err
	}
	if computed := messageSum(kind, b[0], b[messageHeaderBytes:]); computed != received {
		return fmt.Errorf("%w: received %08x, computed %08x", errChecksum, uint32(received), uint32(computed))
	}
	return nil
}
