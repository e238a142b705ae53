// Package costtest measures the memory of decoders in tests.
package costtest

import (
	"runtime"
	"testing"

	"github.com/streamhouse/streamhouse/internal/decodecost"
)

// RequireProportional fails the test if decode allocates more than an input of size bytes may take, garbage included.
// Nothing else may run in the meantime.
func RequireProportional(tb testing.TB, size int, decode func()) {
	tb.Helper()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	decode()
	runtime.ReadMemStats(&after)
	if err := decodecost.Check("the input", size, int(after.TotalAlloc-before.TotalAlloc)); err != nil {
		tb.Fatal(err)
	}
}
