package kafka

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"time"

	"github.com/streamhouse/streamhouse/broker/inflight"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/internal/buffers"
)

// A Java consumer sends its next fetch before it processes the previous records, and reads the socket only in poll. It
// is therefore normal for a response to stay unread for minutes. Such a response must not hold memory that other
// consumers need (ADR 29), so it is written in these steps:
//
//  1. Write the response directly from the buffers that hold its records, without copying. Nearly all responses
//     complete in this step.
//  2. Evict the unsent records if the socket has not accepted them after evictCheckInterval and memory is scarce, or
//     after maxHoldTime in any case. Only their offsets, sizes and checksums are kept.
//  3. Block on writing a small copy of the next bytes until the consumer resumes reading.
//  4. Read the next rereadBytes again from memory, the local log or the object store, and continue with step 1.
//
// A write to a TLS connection cannot be interrupted and resumed, so it must never block on the records themselves. With
// TLS, the writer always writes copies of chunkBytes, and a timer evicts the records while the writer is blocked.
//
// Invariant: the consumer receives exactly the bytes of the original response, or the connection is closed.
const (
	evictCheckInterval = 50 * time.Millisecond
	maxHoldTime        = time.Second
	// chunkBytes is the size of each write to a TLS connection. probeBytes is the size of the write in step 3 on a
	// plaintext connection.
	chunkBytes = 64 << 10
	probeBytes = 4 << 10
	// unreadTimeout is how long a consumer may go without reading any part of a response, like Kafka's
	// connections.max.idle.ms. It is twice the default of max.poll.interval.ms.
	unreadTimeout = 10 * time.Minute
)

var errRecordsChanged = errors.New("the records were deleted or compacted")

// fetchWriter writes one fetch response.
type fetchWriter struct {
	conn     *conn
	clientID string

	mu       sync.Mutex  // guards the fields below, which the eviction timer of a TLS connection also uses
	spans    []span      // the rest of the frame, starting with the first span that is not fully written
	written  int         // bytes of spans that were written or copied for writing
	loaded   net.Buffers // the unwritten bytes that are in memory
	loadedAt time.Time
	memory   *inflight.Response // the reservation for loaded, and the owner of its pooled buffers
	evicted  bool               // records were evicted at least once
	stalled  bool               // the connection is counted in the stalled connections gauge
}

// sendFetch writes a fetch response, and releases its memory.
func (c *conn) sendFetch(ctx context.Context, p *pendingRequest) error {
	w := &fetchWriter{conn: c, clientID: p.clientID, spans: p.spans, memory: p.memory, loadedAt: time.Now()}
	if p.holdsMemory() { // other requests may be waiting for this memory, so the timeout applies even if the write progresses
		timeout := time.AfterFunc(writeTimeout, func() {
			w.reportTimeout(writeTimeout)
			c.abort()
		})
		defer timeout.Stop()
	}
	for i := range p.spans {
		w.loaded = append(w.loaded, p.spans[i].parts...)
	}
	defer w.close()
	flush := w.flushPlain
	if c.encrypted {
		flush = w.flushTLS
	}
	for {
		if err := flush(); err != nil {
			if errors.Is(err, os.ErrDeadlineExceeded) {
				w.reportTimeout(unreadTimeout)
			}
			return fmt.Errorf("write a fetch response: %w", err)
		}
		if more, err := w.load(ctx); err != nil || !more {
			return err
		}
	}
}

func (w *fetchWriter) reportTimeout(timeout time.Duration) {
	server := w.conn.server
	server.fetchMetrics.timedOut.Inc()
	server.log.Warn("closed a connection whose consumer did not read its fetch response", w.logAttrs("timeout", timeout)...)
}

func (w *fetchWriter) logAttrs(more ...any) []any {
	return append([]any{"from", w.conn.RemoteAddr().String(), "client_id", w.clientID}, more...)
}

// flushPlain writes the loaded bytes, or as many as the socket accepts before they are evicted. No bytes remain loaded
// afterward.
func (w *fetchWriter) flushPlain() error {
	for {
		if err := w.conn.SetWriteDeadline(time.Now().Add(evictCheckInterval)); err != nil {
			return err
		}
		n, err := buffers.Write(w.conn.Conn, &w.loaded)
		w.written += int(n)
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			w.unloadLocked() // without TLS there is no timer, so the lock is not needed
			return err
		}
		if w.mustEvictLocked() {
			probe := w.take(make([]byte, probeBytes))
			w.evictLocked()
			return w.conn.sendWithin(net.Buffers{probe}, unreadTimeout)
		}
	}
}

// flushTLS writes the loaded bytes to a TLS connection in chunks, until they are all written or a timer evicts them.
func (w *fetchWriter) flushTLS() error {
	var timer *time.Timer
	ended := false // guarded by w.mu, as is timer
	w.mu.Lock()
	size := min(sizeOf(w.loaded), chunkBytes)
	timer = time.AfterFunc(evictCheckInterval, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		switch {
		case ended:
		case w.mustEvictLocked():
			w.evictLocked()
		default:
			timer.Reset(evictCheckInterval)
		}
	})
	w.mu.Unlock()
	defer func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		ended = true
		timer.Stop()
		w.unloadLocked()
	}()
	buf := buffers.Get(size)
	defer buffers.Put(buf)
	for chunk := w.take(*buf); len(chunk) > 0; chunk = w.take(*buf) {
		if err := w.conn.sendWithin(net.Buffers{chunk}, unreadTimeout); err != nil {
			return err
		}
	}
	return nil
}

// take moves the next loaded bytes into buf and returns the filled part of buf.
func (w *fetchWriter) take(buf []byte) []byte {
	w.mu.Lock()
	defer w.mu.Unlock()
	n, _ := w.loaded.Read(buf) // the only error is io.EOF
	w.written += n
	return buf[:n]
}

func (w *fetchWriter) mustEvictLocked() bool {
	return w.conn.server.responses.UnderPressure() || time.Since(w.loadedAt) >= maxHoldTime
}

// unloadLocked drops the loaded bytes and the fully written spans, and releases their memory.
func (w *fetchWriter) unloadLocked() {
	w.skipWrittenLocked()
	w.loaded = nil
	w.memory.End()
}

func (w *fetchWriter) skipWrittenLocked() {
	for len(w.spans) > 0 && w.written >= w.spans[0].size {
		w.written -= w.spans[0].size
		w.spans[0], w.spans = span{}, w.spans[1:]
	}
}

// evictLocked drops all records from memory. The spans keep the information needed to reread the unwritten records.
func (w *fetchWriter) evictLocked() {
	server := w.conn.server
	if !w.evicted { // only the first eviction converts the spans; reloaded records are never stored in them
		w.evicted = true
		w.skipWrittenLocked()
		var spans []span
		for i := range w.spans {
			if s := &w.spans[i]; s.source != nil {
				spans = append(spans, s.evictedSpans(rereadBytes)...)
			} else {
				spans = append(spans, *s)
			}
		}
		clear(w.spans) // the pending request still refers to the old spans
		w.spans = spans
		server.fetchMetrics.evicted.Inc()
		if !w.conn.reportedSlow.Swap(true) {
			server.log.Info("consumer is reading its fetch response slowly or not at all; evicted the unsent records until it resumes",
				w.logAttrs()...)
		}
	}
	w.unloadLocked()
	w.setStalledLocked(true)
}

func (w *fetchWriter) setStalledLocked(stalled bool) {
	switch {
	case stalled && !w.stalled:
		w.conn.server.fetchMetrics.stalled.Inc()
	case !stalled && w.stalled:
		w.conn.server.fetchMetrics.stalled.Dec()
	}
	w.stalled = stalled
}

// load loads the unwritten part of the next span. It returns false if no spans remain. The eviction timer must not be
// running.
func (w *fetchWriter) load(ctx context.Context) (more bool, err error) {
	w.setStalledLocked(false)
	if len(w.spans) == 0 {
		return false, nil
	}
	s := &w.spans[0]
	parts := s.parts
	if parts == nil {
		if parts, err = w.reread(ctx, s); err != nil {
			if ctx.Err() == nil {
				w.conn.server.fetchMetrics.unavailable.Inc()
				w.conn.server.log.Warn("failed to reread the rest of a fetch response; closing the connection",
					w.logAttrs("topic", s.source.Topic, "partition", s.source.Partition, "offset", s.offset, "error", err)...)
			}
			return false, err
		}
	}
	in := partsReader{rest: parts}
	in.read(w.written, func([]byte) {})
	in.read(s.size-w.written, func(b []byte) { w.loaded = append(w.loaded, b) })
	w.loadedAt = time.Now()
	return true, nil
}

// reread reserves memory for an evicted span, and reads its batches.
func (w *fetchWriter) reread(ctx context.Context, s *span) ([][]byte, error) {
	server := w.conn.server
	ctx, w.memory = server.responses.WithPooledResponse(ctx)
	need := s.size
	if s.acquired != nil { // The stored batches can be much larger than the trimmed ones.
		need = max(need, rereadBytes)
	}
	if err := inflight.Reserve(ctx, need); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, routing.DefaultDeadline)
	defer cancel()
	found, err := s.reread(ctx, server.broker.Reader())
	if err != nil {
		return nil, err
	}
	server.fetchMetrics.rereadBytes.Add(float64(found.Bytes))
	if !s.matches(found.Parts) {
		return nil, errRecordsChanged
	}
	return found.Parts, nil
}

func (w *fetchWriter) close() {
	w.setStalledLocked(false)
	w.memory.End()
}
