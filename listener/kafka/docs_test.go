package kafka

import (
	"flag"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/streamhouse/streamhouse/internal/doctest"
)

var updateDocs = flag.Bool("update-docs", false, "rewrite the table of requests in docs/reference/kafka.md")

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
		if offered := table[key].advertisedMax; offered != table[key].min {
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
	const header = "| Request | Versions | Request | Versions |\n| --- | --- | --- | --- |\n"
	doctest.Section(t, "../../docs/reference/kafka.md", "requests", header+strings.Join(rows, "\n")+"\n", *updateDocs)
}
