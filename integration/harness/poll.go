package harness

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"
)

// The time between two checks of a condition is a tenth of the time waited so far, within these limits. Most checks are
// requests to real servers, and a long wait must leave them the CPU.
const (
	minPollInterval = 50 * time.Millisecond
	maxPollInterval = 250 * time.Millisecond
)

// Poll calls f until it returns nil or ctx is done. If ctx ends the polling, Poll returns the last error that f
// returned before ctx was done. If ctx was done before the first call returned, Poll returns that call's error.
func Poll(ctx context.Context, f func(ctx context.Context) error) error {
	return poll(ctx, maxPollInterval, f)
}

func poll(ctx context.Context, maxInterval time.Duration, f func(ctx context.Context) error) error {
	start := time.Now()
	var lastErr error
	for {
		next := time.After(min(max(time.Since(start)/10, minPollInterval), maxInterval))
		err := f(ctx)
		if err == nil {
			return nil
		}
		if lastErr == nil || ctx.Err() == nil {
			lastErr = err
		}
		select {
		case <-ctx.Done():
			return lastErr
		case <-next:
		}
	}
}

// Eventually polls f until it returns nil, and returns the elapsed time. On timeout, it fails the test and reports the
// last error and the most frequent errors. In a benchmark it does not back off, because the wait may be measured.
func Eventually(tb testing.TB, timeout time.Duration, what string, f func(ctx context.Context) error) time.Duration {
	tb.Helper()
	start := time.Now()
	ctx, cancel := context.WithTimeout(tb.Context(), timeout)
	defer cancel()
	errorCounts := make(map[string]int)
	longest := time.Duration(0)
	maxInterval := maxPollInterval
	if _, measures := tb.(*testing.B); measures {
		maxInterval = minPollInterval
	}
	err := poll(ctx, maxInterval, func(ctx context.Context) error {
		checkStart := time.Now()
		err := f(ctx)
		longest = max(longest, time.Since(checkStart))
		if err != nil {
			errorCounts[err.Error()]++
		}
		return err
	})
	if err != nil {
		tb.Fatalf("%s: condition not met within %v: %v\nthe slowest check took %v; most frequent errors: %s", what, timeout, err, longest, mostFrequent(errorCounts))
	}
	return time.Since(start)
}

// mostFrequent formats the five most frequent errors with their counts.
func mostFrequent(errorCounts map[string]int) string {
	errs := slices.SortedFunc(maps.Keys(errorCounts), func(a, b string) int { return cmp.Compare(errorCounts[b], errorCounts[a]) })
	var text strings.Builder
	for _, err := range errs[:min(len(errs), 5)] {
		fmt.Fprintf(&text, "\n%6d× %s", errorCounts[err], err)
	}
	return text.String()
}

// Always polls f for the given duration and fails the test on the first error. It does not back off, because it could
// then miss a brief violation.
func Always(tb testing.TB, duration time.Duration, what string, f func(ctx context.Context) error) {
	tb.Helper()
	ctx, cancel := context.WithTimeout(tb.Context(), duration)
	defer cancel()
	var failure error
	_ = poll(ctx, minPollInterval, func(ctx context.Context) error {
		// The end of the duration must not cancel a check in progress.
		failure = f(context.WithoutCancel(ctx))
		if failure == nil {
			return errKeepPolling
		}
		return nil
	})
	if failure != nil {
		tb.Fatalf("%s: did not hold for %v: %v", what, duration, failure)
	}
}

var errKeepPolling = errors.New("the condition holds")
