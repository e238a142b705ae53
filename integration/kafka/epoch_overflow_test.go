//go:build nightly

package kafka_test

import (
	"math"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// A producer that has used up its epochs gets a new producer id, and can still repeat its last commit in either
// protocol (KAFKA-18660, KAFKA-19367).
func TestEpochOverflow(t *testing.T) {
	t.Parallel()
	const lastEpoch = math.MaxInt16 - 1
	_, addr := startSingleNode(t, nil)
	s := newSession(t, addr, "overflow", v2Versions)
	s.must(s.init())
	var used atomic.Int32
	var wg sync.WaitGroup
	for range 64 { // concurrent requests share their fsyncs
		conn := handshake(t, addr)
		wg.Go(func() {
			for used.Add(1) < lastEpoch {
				res, err := roundTrip(conn, s.initRequest(-1, -1))
				if err != nil {
					t.Error(err)
					return
				}
				if !assert.Zero(t, firstCode(res)) {
					return
				}
			}
		})
	}
	wg.Wait()
	s.must(s.init())
	require.EqualValues(t, lastEpoch, s.epoch)
	s.begin()
	repeat, resumed := *s, *s
	resumed.versions = v1Versions
	s.must(s.end(true))
	require.NotEqual(t, repeat.producerID, s.producerID)
	require.Zero(t, s.epoch)
	s.must(repeat.end(true))
	require.Equal(t, s.producerID, repeat.producerID)
	s.must(resumed.end(true))
	s.begin()
	s.must(s.end(true))
}
