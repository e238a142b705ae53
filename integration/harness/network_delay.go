package harness

import (
	"io"
	"sync"
	"time"
)

// ZoneRoundTrip is the typical round-trip time between two zones of a cloud region.
const ZoneRoundTrip = 2 * time.Millisecond

// SetRoundTrip delays the TCP traffic between nodes by half of d in each direction, also on open connections. It does not
// limit the bandwidth.
func (w *Network) SetRoundTrip(d time.Duration) { w.oneWayDelay.Store(int64(d / 2)) }

// maxDelayedChunks limits the memory of a delay line whose receiver has stopped reading. The limit is far above what a
// connection can carry during a delay of a few milliseconds.
const maxDelayedChunks = 256

// delayLine writes chunks of data to a connection in order, each after its delay. The sender does not wait for the delay,
// so many chunks can be in flight, as on a long cable. Only one goroutine may call its methods.
type delayLine struct {
	dst      io.WriteCloser
	chunks   chan delayedChunk // nil until the first chunk is delayed
	inFlight sync.WaitGroup
}

type delayedChunk struct {
	data []byte
	due  time.Time
}

// send takes ownership of data, which must come from copyBuffers. If a delayed write fails, the line closes the
// connection.
func (l *delayLine) send(data []byte, delay time.Duration) error {
	if delay == 0 {
		l.inFlight.Wait()
		defer copyBuffers.Put(data)
		_, err := l.dst.Write(data)
		return err
	}
	if l.chunks == nil {
		timer, err := newPreciseTimer()
		if err != nil {
			return err
		}
		l.chunks = make(chan delayedChunk, maxDelayedChunks)
		go l.deliver(timer)
	}
	l.inFlight.Add(1)
	l.chunks <- delayedChunk{data, time.Now().Add(delay)}
	return nil
}

func (l *delayLine) deliver(timer *preciseTimer) {
	defer timer.close()
	for c := range l.chunks {
		err := timer.waitUntil(c.due)
		if err == nil {
			_, err = l.dst.Write(c.data)
		}
		if err != nil {
			_ = l.dst.Close()
		}
		copyBuffers.Put(c.data)
		l.inFlight.Done()
	}
}

// close delivers the chunks in flight and closes the connection.
func (l *delayLine) close() {
	if l.chunks != nil {
		close(l.chunks)
		l.inFlight.Wait()
	}
	_ = l.dst.Close()
}
