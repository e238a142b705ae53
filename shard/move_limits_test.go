package shard

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm"
)

func TestConcurrentMovesShareTheLimitsOfTheirDestination(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTwoShards(t, neverUpload)
		from, to := c.nodes[0], c.nodes[1]
		from.commitOffset("g", 3)
		from.commitOffset("slow", 1) // in a slot that stays
		from.run(heartbeat("g", "a", 0, 1))
		const otherMove = 1000
		usage := from.shard.moveUsage(&fsm.Move{Slots: []uint32{fsm.SlotOf("g")}})
		require.Subset(t, usage, map[string]int64{"committed offsets": 1, "consumer groups": 1, "group members": 1})
		rest := make(map[string]int64)
		for _, u := range to.shard.LimitUsage() {
			require.ErrorContains(t, to.shard.reserveForMove(otherMove, map[string]int64{u.Name: u.Spare() + 1}), u.Name)
			if rest[u.Name] = u.Spare() - usage[u.Name]; usage[u.Name] == 0 {
				continue
			}
			require.NoError(t, to.shard.reserveForMove(otherMove, map[string]int64{u.Name: u.Spare()}))
			id := c.startSlotMove()
			c.awaitSettled()
			mv, _ := c.metadata.View().Move(id)
			require.Equal(t, fsm.MoveCanceled, mv.State)
			require.Contains(t, mv.Message, u.Name)
			from.requireOffset(3)
		}
		require.NoError(t, to.shard.reserveForMove(otherMove, rest))
		c.moveSlots()
		to.requireOffset(3)

		delete(rest, "group members")
		require.NoError(t, to.shard.reserveForMove(otherMove, rest), "a settled move must not count twice")
		require.ErrorContains(t, to.shard.reserveForMove(otherMove+1, map[string]int64{"committed offsets": 1}), "would have 950001")
	})
}
