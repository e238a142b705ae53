package vitals

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/internal/fitness"
)

func TestStoreProbeFigures(t *testing.T) {
	idle, busy := fitness.State{}, fitness.State{Busy: fitness.Of(fitness.Network)}
	busyWithoutStore := fitness.State{Busy: busy.Busy, Faults: fitness.Of(fitness.StoreUnavailable)}
	short, long := idle.StoreLimit(), busy.StoreLimit()
	require.Greater(t, long, short)
	timeout := func(limit time.Duration) storeProbe {
		return storeProbe{took: limit, limit: limit, failed: true, timedOut: true}
	}
	var unknown fitness.Figures
	success := fitness.Figures{fitness.StoreProbe: 1}
	failure := fitness.Figures{fitness.StoreProbe: uint32(fitness.StoreTimeout.Milliseconds())}

	for name, tc := range map[string]struct {
		probe storeProbe
		own   fitness.State
		want  fitness.Figures
	}{
		"success":                         {storeProbe{took: time.Second, limit: short}, idle, success},
		"timeout":                         {timeout(short), idle, failure},
		"error while becoming busy":       {storeProbe{limit: short, failed: true}, busy, failure},
		"timeout while becoming busy":     {timeout(short), busy, unknown},
		"timeout of a node that is unfit": {timeout(short), busyWithoutStore, failure},
		"store hangs for a busy node":     {timeout(long), busy, failure},
		"prompt success of a busy node":   {storeProbe{took: time.Second, limit: long}, busy, success},
		"late success of a busy node":     {storeProbe{took: short, limit: long}, busy, unknown},
		"size of the failing uploads": {
			storeProbe{failedUploadKiB: 64, limit: short}, idle, fitness.Figures{fitness.StoreProbe: 1, fitness.FailedUploadKiB: 64},
		},
	} {
		t.Run(name, func(t *testing.T) { require.Equal(t, tc.want, tc.probe.figures(tc.own)) })
	}
}
