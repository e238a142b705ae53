//go:build nightly

package balancer

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

// A single day can exceed the target of 10 steps, so this test checks the mean.
func TestLargeClusterRestsOnAverage(t *testing.T) {
	const days = 10
	steps := 0
	for seed := range uint64(days) {
		steps += growAndRunADay(t, seed+1)
	}
	assert.LessOrEqual(t, steps, 10*days)
}
