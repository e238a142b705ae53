package kafka

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// The Kafka reference page lists every request with its advertised versions.
func TestDocumentation(t *testing.T) {
	table := apis()
	keys := slices.Sorted(maps.Keys(table))
	// The page uses Apache Kafka's request names, some of which franz-go spells differently.
	kafkaNames := strings.NewReplacer(
		"ACLs", "Acls",
		"SASL", "Sasl",
		"SCRAM", "Scram",
		"ProducerID", "ProducerId",
		"PartitionAssignments", "PartitionReassignments",
	)
	var rows []string
	for i, key := range keys {
		cell := fmt.Sprintf("%s | %d", kafkaNames.Replace(key.Name()), table[key].min)
		if offered := table[key].max - table[key].unlisted; offered != table[key].min {
			cell += fmt.Sprintf("–%d", offered)
		}
		if half := (len(keys) + 1) / 2; i < half {
			rows = append(rows, "| "+cell+" |")
		} else {
			rows[i-half] += " " + cell + " |"
		}
	}
	if len(keys)%2 == 1 {
		rows[len(rows)-1] += " | |"
	}
	page, err := os.ReadFile("../../docs/reference/kafka.md")
	require.NoError(t, err)
	require.Contains(t, string(page), strings.Join(rows, "\n"))
}
