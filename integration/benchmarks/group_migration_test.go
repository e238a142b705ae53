package benchmarks

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/integration/harness/rolling"
)

// migratingGroups is the number of groups for each system and assignor. They run concurrently, because they mostly wait
// for heartbeats.
const migratingGroups = 5

// compareMigrationPauses rolls groups of three franz-go members to the protocol of KIP-848 and back, and compares the
// longest pause of any partition. The clients and the brokers keep their default heartbeat intervals.
func compareMigrationPauses(b *testing.B) {
	b.Helper()
	if testing.Short() {
		b.Log("skipped with -short, because the default heartbeat intervals make it take a minute")
		return
	}
	systems := []*system{startStreamHouse(b, setup{}), startApacheKafka(b, setup{})}
	directions := []string{"to KIP-848", "back to classic"}
	for round := 0; b.Loop(); round++ {
		for _, assignor := range []string{"eager", "cooperative"} {
			var (
				seconds [2][2][migratingGroups]float64 // by system and direction
				errs    [2][migratingGroups]error
				groups  sync.WaitGroup
			)
			for i := range migratingGroups {
				for s, system := range systems {
					g := rolling.Start(b, rolling.Config{Addrs: system.addrs, Name: fmt.Sprintf("%s-%d-%d-%d", assignor, round, s, i)})
					groups.Go(func() {
						seconds[s][0][i], seconds[s][1][i], errs[s][i] = measureMigration(b.Context(), g, assignor == "cooperative")
					})
				}
			}
			groups.Wait()
			require.NoError(b, errors.Join(append(errs[0][:], errs[1][:]...)...))
			for d, direction := range directions {
				ours, theirs := seconds[0][d][:], seconds[1][d][:]
				b.Logf("%s, %s: StreamHouse %.2f, Apache Kafka %.2f s", assignor, direction, ours, theirs)
				label := fmt.Sprintf("Longest pause of a partition, %s assignor, %s, vs. Apache Kafka", assignor, direction)
				addQuotient(label, "s", atMost(1.2), median(ours), median(theirs))
			}
		}
	}
}

// measureMigration returns the longest pause in seconds for each direction.
func measureMigration(ctx context.Context, g *rolling.Group, cooperative bool) (forward, back float64, err error) {
	classic := rolling.Member{Library: rolling.FranzGo, Classic: true, Cooperative: cooperative}
	if err := g.Fill(ctx, classic); err != nil {
		return 0, 0, err
	}
	var pauses [2]time.Duration
	for i, to := range []rolling.Member{{Library: rolling.FranzGo}, classic} {
		g.ResetPauses()
		if err := g.Roll(ctx, to, nil); err != nil {
			return 0, 0, err
		}
		pauses[i] = g.LongestPause()
	}
	return pauses[0].Seconds(), pauses[1].Seconds(), g.Finish(ctx)
}
