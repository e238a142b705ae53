package queue_test

import (
	"context"
	"testing"
	"time"

	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// waitTimeout limits every wait. It only detects a hang.
const waitTimeout = 2 * time.Minute

func TestMain(m *testing.M) { harness.Main(m) }

func callContext(t *testing.T) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	t.Cleanup(cancel)
	return ctx
}

// await is like harness.Eventually, but leaves more of the CPU to the servers.
func await(t *testing.T, what string, f func(context.Context) error) time.Duration {
	t.Helper()
	return harness.Eventually(t, waitTimeout, what, func(ctx context.Context) error {
		err := f(ctx)
		if err != nil {
			_ = pause.For(ctx, 150*time.Millisecond) // Eventually checks ctx.
		}
		return err
	}).Round(10 * time.Millisecond)
}
