package controller

import (
	"cmp"
	"context"
	"slices"
	"time"
)

const (
	// parallelAttempts is the number of objects on which the janitor works concurrently by default.
	parallelAttempts = 16
	// maxFailures is the number of failed retries after which the other retries wait for the next run.
	maxFailures = 16
	// minRetryTimeout is the least time that the retries of a run may take together.
	minRetryTimeout = 5 * time.Second
)

// attempts runs one kind of request on many objects, so that an object that fails or hangs delays only itself. It is
// not safe for concurrent use.
type attempts struct {
	// retryTimeout limits the retries of one run together.
	retryTimeout time.Duration
	// connections returns how many requests may be in flight, which is at least 1.
	connections func() int

	runs uint64
	// failedIn holds the last run in which each object has failed.
	failedIn map[string]uint64
}

// run calls do concurrently for the named objects, and returns those for which it succeeded and the first error.
//
// The objects that have never failed go first, in the given order. The others follow in the order of their failures,
// so each of them gets its turn although a run retries only a few.
func (a *attempts) run(ctx context.Context, names []string, do func(ctx context.Context, name string) error) (done []string, firstErr error) {
	a.runs++
	var fresh, retries []string
	failedIn := make(map[string]uint64)
	for _, name := range names {
		if run, failed := a.failedIn[name]; failed {
			retries, failedIn[name] = append(retries, name), run
		} else {
			fresh = append(fresh, name)
		}
	}
	a.failedIn = failedIn
	slices.SortStableFunc(retries, func(x, y string) int { return cmp.Compare(failedIn[x], failedIn[y]) })
	record := func(name string, err error) {
		if err != nil {
			failedIn[name], firstErr = a.runs, cmp.Or(firstErr, err)
			return
		}
		delete(failedIn, name)
		done = append(done, name)
	}
	a.each(ctx, fresh, callTimeout, do, record)
	ctx, cancel := context.WithTimeout(ctx, a.retryTimeout)
	defer cancel()
	a.each(ctx, retries, 0, do, record)
	return done, firstErr
}

// each passes the result of do for each name to record, which it does not call concurrently. It stops early once
// there were maxFailures and minDuration has passed, because the whole object store may be failing.
func (a *attempts) each(ctx context.Context, names []string, minDuration time.Duration, do func(context.Context, string) error, record func(string, error)) {
	type result struct {
		name string
		err  error
	}
	results := make(chan result)
	inFlight, failures, start := 0, 0, time.Now()
	awaitOne := func() {
		r := <-results
		inFlight--
		if record(r.name, r.err); r.err != nil {
			failures++
		}
	}
	for _, name := range names {
		for inFlight >= a.connections() {
			awaitOne()
		}
		if ctx.Err() != nil || failures >= maxFailures && time.Since(start) >= minDuration {
			break
		}
		inFlight++
		go func() { // joined by awaitOne
			attemptCtx, cancel := context.WithTimeout(ctx, callTimeout)
			defer cancel()
			results <- result{name, do(attemptCtx, name)}
		}()
	}
	for inFlight > 0 {
		awaitOne()
	}
}
