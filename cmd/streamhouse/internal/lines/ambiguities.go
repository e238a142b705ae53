package lines

import (
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
)

const (
	// maxListedAmbiguities limits the records that are reported one by one, because a whole topic can be ambiguous.
	maxListedAmbiguities = 10
	selectEncoding       = "select the encoding with --avro-bytes prefixed or --avro-bytes bare"
)

// Ambiguities warns of the records that have two readings.
type Ambiguities struct {
	Logf func(format string, args ...any)

	records int64
}

// Add reports a record whose key, value or both have an Ambiguity.
func (a *Ambiguities) Add(r *client.Record, key, value Decoded) {
	if a.records++; a.records == maxListedAmbiguities+1 {
		a.Logf("more records are ambiguous; they are only counted, and -o json marks each of them")
	}
	if a.records > maxListedAmbiguities {
		return
	}
	warn := func(part, ambiguity string) {
		if ambiguity != "" {
			a.Logf("the %s at partition %d, offset %d is ambiguous: %s; %s", part, r.Partition, r.Offset, ambiguity, selectEncoding)
		}
	}
	warn("key", key.Ambiguity)
	warn("value", value.Ambiguity)
}

// Summarize reports the number of ambiguous records, if there were any.
func (a *Ambiguities) Summarize() {
	if a.records > 0 {
		a.Logf("the output may be wrong for %s; %s", output.Count(a.records, "ambiguous record"), selectEncoding)
	}
}
