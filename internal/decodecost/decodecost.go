// Package decodecost limits the memory that an input may take to decode, in proportion to its size.
//
// An empty element takes two or three bytes in most encodings, but a hundred or more once it is decoded. A limit on the
// size of an input, or a count that is checked after decoding, therefore does not protect a process. Each decoder first
// scans its input without allocating, and passes the estimate to Check.
package decodecost

import (
	"strconv"

	"github.com/streamhouse/streamhouse/internal/reason"
)

const (
	// MaxRatio is how many times its size an input may take to decode.
	MaxRatio = 20
	// AllowanceBytes is what an input of any size may take in addition.
	AllowanceBytes = 1 << 20
	// MinCountedBytes is the cost from which a request counts toward a limit on memory. Cheaper requests, such as
	// heartbeats, never wait behind expensive ones.
	MinCountedBytes = 64 << 10
)

// Check returns an error with the reason RequestTooLarge if an input of size bytes may not take cost bytes to decode.
// subject names the input, as in "the request".
func Check(subject string, size, cost int) error {
	limit := MaxRatio*size + AllowanceBytes
	if cost <= limit {
		return nil
	}
	return reason.New(reason.RequestTooLarge,
		"%s has too many elements for its %d bytes: decoding them would take %d bytes of memory, which exceeds the limit of %d",
		subject, size, cost, limit).With("size", strconv.Itoa(cost)).With("limit", strconv.Itoa(limit))
}
