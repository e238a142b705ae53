package shard

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/internal/disk"
)

// Consumer group entries may use half of the reserved disk space.
func TestGroupsUseReservedDiskSpace(t *testing.T) {
	dir := t.TempDir()
	space, err := disk.StatSpace(dir)
	require.NoError(t, err)
	b := NewBudget(dir, math.MaxInt64, space.Free/2*3)
	require.ErrorIs(t, b.Check(), ErrDiskFull)
	require.NoError(t, b.CheckGroups())
	require.ErrorIs(t, NewBudget(dir, math.MaxInt64, space.Free*3).CheckGroups(), ErrDiskFull)
}

// A snapshot needs room for its batches, and must leave half of the reserved disk space free.
func TestSnapshotNeedsDiskSpace(t *testing.T) {
	dir := t.TempDir()
	space, err := disk.StatSpace(dir)
	require.NoError(t, err)
	b := NewBudget(dir, math.MaxInt64, space.Free/2*3)
	require.NoError(t, b.checkSnapshot(0))
	require.ErrorIs(t, b.checkSnapshot(space.Free/2), ErrDiskFull)
	require.ErrorIs(t, NewBudget(dir, math.MaxInt64, space.Free*3).checkSnapshot(0), ErrDiskFull)
}
