package kafka

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/internal/pause"
)

const (
	// maxOvertaking is how many later requests may overtake a delayed one. They reach into the second next transaction.
	maxOvertaking = 10
	// deliveryTime is how long the client pauses when a delayed request is delivered, so that the request usually takes
	// effect before the next one.
	deliveryTime = 5 * time.Millisecond
)

var errAbandoned = errors.New("abandoned the connection")

// delayedRequest is a request that is stuck in the network, on a connection that the broker still considers open.
type delayedRequest struct {
	conn  *conn
	key   int16
	frame []byte
	// overtaking is the number of requests that the client sends before this one arrives.
	overtaking int
}

// delays decides whether the client gets no response to a request in time.
func (c *Client) delays(req kmsg.Request) bool {
	if c.scripted != nil {
		return true
	}
	switch req.(type) {
	case *kmsg.EndTxnRequest, *kmsg.TxnOffsetCommitRequest: // these can break atomicity
		return c.cfg.Rand.Float64() < 3*c.cfg.Late
	case *kmsg.ProduceRequest, *kmsg.AddPartitionsToTxnRequest, *kmsg.AddOffsetsToTxnRequest, *kmsg.InitProducerIDRequest:
		return c.cfg.Rand.Float64() < c.cfg.Late
	default:
		return false
	}
}

// abandon acts as if a request had timed out. It does not wait for the timeout, which would only cost virtual time. A
// request that nothing overtakes stands for a lost response.
func (c *Client) abandon(ctx context.Context, addr string, req kmsg.Request) error {
	cn := c.conns[addr]
	delete(c.conns, addr)
	d := &delayedRequest{conn: cn, key: req.Key(), frame: cn.encode(req), overtaking: c.cfg.Rand.IntN(maxOvertaking + 1)}
	switch {
	case c.scripted != nil:
		*c.scripted, c.scripted = *d, nil
	case d.overtaking < 2:
		c.deliver(ctx, d)
	default:
		c.delayed = append(c.delayed, d)
	}
	return errAbandoned
}

// DelayNext delays the client's next request, for a script. The returned function delivers that request, and waits until
// the broker has responded or closed the connection.
func (c *Client) DelayNext() (deliver func(context.Context)) {
	d := new(delayedRequest)
	c.scripted = d
	return func(ctx context.Context) {
		c.deliver(ctx, d)
		c.deliveries.Wait()
	}
}

// deliverDue counts one more request of the client, and delivers the delayed ones that it must not overtake.
func (c *Client) deliverDue(ctx context.Context) {
	c.delayed = slices.DeleteFunc(c.delayed, func(d *delayedRequest) bool {
		if d.overtaking--; d.overtaking >= 0 {
			return false
		}
		c.cfg.Logf("a delayed %s arrives at %s", kmsg.NameForKey(d.key), d.conn.RemoteAddr())
		c.cfg.OnLate()
		c.deliver(ctx, d)
		_ = pause.For(ctx, deliveryTime)
		return true
	})
}

// deliver sends a request whose client ignores the response. The connection stays open until the broker has responded,
// so that the broker has no reason to cancel the request.
func (c *Client) deliver(ctx context.Context, d *delayedRequest) {
	c.deliveries.Go(func() {
		_, _ = d.conn.exchange(context.WithoutCancel(ctx), d.frame)
		_ = d.conn.Close()
	})
}
