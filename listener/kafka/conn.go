package kafka

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/internal/buffers"
	"github.com/streamhouse/streamhouse/internal/clients"
	"github.com/streamhouse/streamhouse/shard/txn"
)

const (
	// maxInFlightRequests limits the requests in flight on one connection. Clients pipeline five produce requests, and
	// send other requests one at a time.
	maxInFlightRequests = 64
	// writeTimeout is how long a client may take to read a response. Fetch responses use unreadTimeout instead.
	writeTimeout = time.Minute
	// stallTimeout is how long the server waits for more bytes of a partially received request. Such a request holds
	// memory that other requests may be waiting for.
	stallTimeout    = 30 * time.Second
	readBufferBytes = 4 << 10
	// watchAfter is how long a request runs before onDisconnect starts to read. Most requests of a busy client end sooner.
	watchAfter = 50 * time.Millisecond
)

// conn is a client connection.
type conn struct {
	net.Conn

	server   *Server
	listener string
	in       *bufio.Reader
	pending  chan *pendingRequest // in request order
	id       identity
	producer producerConn
	// unwritten counts the requests that were sent to pending, and whose responses have not been written.
	unwritten atomic.Int32
	client    connClient
	cancel    context.CancelFunc // cancels the requests in flight
	// quotaCharged is set once a request has been charged to the user's request quota. Only the reader uses it.
	quotaCharged bool
	// lastDone is the done channel of the latest request. Only the reader uses it.
	lastDone <-chan struct{}
	// encrypted is true for a TLS connection. It is initialized before the first request is read.
	encrypted bool
	// reportedSlow is set once a slow consumer has been logged, so that it is logged only once per connection.
	reportedSlow atomic.Bool

	unresolved unresolvedBatches
	lookups    failedLookups
	elections  electionWait
	admin      adminDetector
	// shareSessions holds the sessions that end with this connection. It is guarded by shareSessions.mu of the server.
	shareSessions map[*shareSession]struct{}

	mu       sync.Mutex
	draining bool // guarded by mu
}

// errUnackedProduceFailed closes the connection of a producer with acks=0. Such a producer reads no responses, so
// closing the connection is the only way to signal a failure.
var errUnackedProduceFailed = errors.New("a produce request with acks=0 failed")

// errRespond marks the failure of a response that the reader has written itself.
var errRespond = errors.New("failed to respond")

func newConn(s *Server, c net.Conn, listener string, cancel context.CancelFunc) *conn {
	out := &conn{
		Conn: c, server: s, listener: listener, in: bufio.NewReaderSize(c, readBufferBytes), pending: make(chan *pendingRequest, maxInFlightRequests),
		cancel: cancel, client: connClient{Client: auth.Client{Protocol: clients.Kafka}, stale: true},
	}
	out.producer.origin = txn.Origin{Conn: s.accepted.Add(1), SentAfter: time.Now(), StaysOpen: out.staysOpen}
	out.lookups = failedLookups{closeConn: out.drain, closed: s.lookupConnections}
	return out
}

// drain stops reading new requests. Requests that were already read still get their responses.
func (c *conn) drain() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.draining = true
	_ = c.SetReadDeadline(time.Unix(1, 0)) // fails only if the connection is already closed
}

// readRest fills frame with the rest of a request. It fails if the client sends nothing for the stall timeout.
func (c *conn) readRest(frame []byte) error {
	if c.in.Buffered() < len(frame) {
		defer c.setDeadlineUnlessDraining(time.Time{})
	}
	for len(frame) > 0 {
		if c.in.Buffered() < len(frame) {
			c.setDeadlineUnlessDraining(time.Now().Add(c.server.stallTimeout))
		}
		n, err := c.in.Read(frame)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			return badFrame("timed out waiting for the last %d bytes of a request", len(frame))
		}
		if err != nil {
			return err
		}
		frame = frame[n:]
	}
	return nil
}

// setDeadlineUnlessDraining sets the read deadline, but never overrides the deadline that drain has set.
func (c *conn) setDeadlineUnlessDraining(deadline time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.draining {
		_ = c.SetReadDeadline(deadline) // fails only on a closed connection, where the next read fails too
	}
}

// onDisconnect calls f if the connection ends before stop is called. It consumes no input. Only the reader may call it,
// and must call stop before it reads again.
func (c *conn) onDisconnect(f func()) (stop func()) {
	done := make(chan struct{})
	timer := time.AfterFunc(watchAfter, func() {
		defer close(done)
		if _, err := c.in.Peek(c.in.Size()); err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
			f()
		}
	})
	return func() {
		if !timer.Stop() {
			c.setDeadlineUnlessDraining(time.Unix(1, 0))
			<-done
			c.setDeadlineUnlessDraining(time.Time{})
		}
	}
}

// abort closes the connection and cancels its requests, including blocked ones such as JoinGroup.
func (c *conn) abort() {
	c.cancel()
	_ = c.Close()
}

// serve handles requests until the client or the server closes the connection.
func (c *conn) serve(ctx context.Context) {
	defer c.cancel()
	var wg sync.WaitGroup
	var writeErr error
	wg.Go(func() {
		writeErr = c.write(ctx)
		c.abort() // stops the reader too
		for p := range c.pending {
			p.await(ctx) // ctx is canceled; wait until the request no longer uses its memory
			p.finish()
		}
	})
	err := c.read(ctx)
	close(c.pending)
	wg.Wait()
	c.client.row.Detach()
	c.server.shareSessions.disconnect(ctx, c)
	switch frameErr := new(badFrameError); {
	case errors.As(err, &frameErr), errors.As(writeErr, &frameErr):
		c.server.log.Warn("closed a connection after a protocol error", "from", c.RemoteAddr().String(), "client_id", c.client.ID, "error", frameErr)
	case writeErr != nil, errors.Is(err, errRespond):
		c.server.log.Debug("closed a connection", "from", c.RemoteAddr().String(), "error", cmp.Or(writeErr, err))
	}
}

// read reads and dispatches requests until the connection fails or authentication fails.
func (c *conn) read(ctx context.Context) error {
	c.identify()
	c.encrypted = c.id.caller.Encrypted()
	defer c.id.stopTimer()
	defer c.lookups.stopTimer()
	defer c.producer.pin.Release()
	for !c.id.loginFailed {
		if err := c.readNext(ctx); err != nil {
			return err
		}
	}
	return errLoginFailed
}

// readNext reads and dispatches one request. As in Kafka, a client that exceeds its quota gets the response
// immediately, and its connection is then muted for the throttle time.
//
// Only produce requests are pipelined. After any other request, the next one is not read until the response is written.
// A client that does not read its responses therefore holds at most one non-produce response in memory.
func (c *conn) readNext(ctx context.Context) error {
	size, err := c.readSize()
	if err != nil {
		return err
	}
	if c.id.login != nil && c.id.rawSASL {
		return c.readRawSASL(ctx, size)
	}
	if ctx, err = c.admit(ctx, size); err != nil {
		return err
	}
	if err := c.awaitQuota(ctx, size); err != nil {
		return err
	}
	r, err := c.readRequest(ctx, size)
	if err != nil {
		return err
	}
	ctx = withMutationQuota(ctx, r)
	p, err := c.dispatch(ctx, r)
	if err != nil {
		r.release()
		c.reportUnanswered(ctx, err)
		return err
	}
	p.throttle = c.server.auth.Delay(ctx)
	p.start(ctx, c.lastDone)
	c.lastDone = p.done
	if p.key != kmsg.Produce && p.throttle == 0 && c.unwritten.Load() == 0 {
		// The reader would only wait for the idle writer, and waking that costs more than most responses.
		if err := c.writeResponse(ctx, p); err != nil {
			return fmt.Errorf("%w: %w", errRespond, err)
		}
		return nil
	}
	c.enqueue(p)
	err = c.server.auth.Wait(ctx, p.throttle)
	if p.key != kmsg.Produce {
		<-p.done
	}
	return err
}

// enqueue passes a request to the writer.
func (c *conn) enqueue(p *pendingRequest) {
	c.unwritten.Add(1)
	c.pending <- p // cannot block forever: the writer drains the channel until it is closed
}

// write writes the responses in request order.
func (c *conn) write(ctx context.Context) error {
	for p := range c.pending {
		if err := c.writeResponse(ctx, p); err != nil {
			return err
		}
		c.unwritten.Add(-1)
	}
	return nil
}

func (c *conn) writeResponse(ctx context.Context, p *pendingRequest) error {
	p.await(ctx)
	defer p.finish()
	switch {
	case p.spans != nil:
		return c.sendFetch(ctx, p)
	case p.frame != nil:
		return c.send(net.Buffers{p.frame})
	}
	return p.err
}

func (c *conn) send(frame net.Buffers) error { return c.sendWithin(frame, writeTimeout) }

func (c *conn) sendWithin(frame net.Buffers, timeout time.Duration) error {
	if err := c.SetWriteDeadline(time.Now().Add(timeout)); err != nil {
		return err
	}
	if _, err := buffers.Write(c.Conn, &frame); err != nil {
		return fmt.Errorf("write response: %w", err)
	}
	return nil
}
