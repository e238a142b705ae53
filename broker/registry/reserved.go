package registry

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm/schemas"
)

// reservedProperty is the metadata property that lists the reserved field names, separated by commas.
const reservedProperty = "confluent:reserved"

func reservedFields(s *metav1.StoredSchema) map[string]bool {
	reserved := make(map[string]bool)
	for name := range strings.SplitSeq(mergeMetadata(decodeJSON[SchemaMetadata](s.GetMetadata())).Properties[reservedProperty], ",") {
		if name = strings.TrimSpace(name); name != "" {
			reserved[name] = true
		}
	}
	return reserved
}

// checkReserved returns the reserved names that a candidate uses, and those of the latest version that it no longer
// reserves. A field that reuses an old name would read the old field's data.
func checkReserved(state *schemas.State, subject Subject, c *candidate, stored *metav1.StoredSchema) (problems []string) {
	reserved := reservedFields(stored)
	for _, name := range c.parsed.FieldNames() {
		if reserved[name] {
			problems = append(problems, fmt.Sprintf("FIELD_CONFLICTS_WITH_RESERVED_FIELD: a field of the new schema conflicts with the reserved field %.200s", name))
		}
	}
	if latest, ok := state.Latest(subject, false); ok {
		for _, name := range slices.Sorted(maps.Keys(reservedFields(state.SchemaOf(latest).StoredSchema))) {
			if !reserved[name] {
				problems = append(problems, fmt.Sprintf("RESERVED_FIELD_REMOVED: the new schema has the reserved field %.200s removed from its metadata, but version %d reserves it",
					name, latest.Number))
			}
		}
	}
	return problems[:min(len(problems), maxProblems)]
}
