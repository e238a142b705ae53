package record

import (
	"github.com/streamhouse/streamhouse/internal/decodecost"
	"github.com/streamhouse/streamhouse/internal/reason"
)

const (
	// minHeaderBytes is the size of an empty header in a batch.
	minHeaderBytes = 2
	// decodedHeaderBytes is the memory that a reader needs for a header, first as a Header and then in its response.
	decodedHeaderBytes = 128
	// freeHeaders is the number of headers that a record of any size may have.
	freeHeaders = decodecost.AllowanceBytes / decodedHeaderBytes
)

// CheckHeaderCost returns an error with the reason RecordTooLarge if reading a record would take too much memory for
// its size. A read returns at least one record, so no limit of the reader could prevent that. payloadBytes is the total
// size of the key, the value and the headers.
func CheckHeaderCost(headers, payloadBytes int) error {
	if headers <= freeHeaders {
		return nil
	}
	limit := freeHeaders + decodecost.MaxRatio*(payloadBytes+headers*minHeaderBytes)/decodedHeaderBytes
	if headers <= limit {
		return nil
	}
	return reason.New(reason.RecordTooLarge, "a record has %d headers, but only %d bytes of content; use fewer or longer headers",
		headers, payloadBytes)
}
