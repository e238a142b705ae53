package transport

import (
	"bufio"
	"context"
	"net"
	"sync/atomic"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"
)

// responder writes the responses of a connection. The goroutine that reads the requests may use it while no response is
// queued. Otherwise it belongs to writeQueued.
type responder struct {
	owner    *RaftTransport
	out      *bufio.Writer
	enc      *codec.Encoder // writes to out
	messages messageEncoder
	// queued counts the responses that were passed to writeQueued and are not written yet.
	queued atomic.Int32
}

func (r *RaftTransport) newResponder(conn net.Conn) *responder {
	out := bufio.NewWriter(conn)
	return &responder{owner: r, out: out, enc: codec.NewEncoder(out, msgpack())}
}

// writeQueued writes responses until handled is closed or a write fails.
func (w *responder) writeQueued(ctx context.Context, handled <-chan handledRPC) error {
	for c := range handled {
		if err := w.write(ctx, c); err != nil {
			return err
		}
		w.queued.Add(-1)
	}
	return nil
}

// write writes a response once the entries that it acknowledges are durable.
func (w *responder) write(ctx context.Context, c handledRPC) error {
	log := w.owner.cfg.Log
	resp, isAppend := c.response.Response.(*raft.AppendEntriesResponse)
	if c.ackIndex > 0 && (!isAppend || resp.Success) {
		if err := log.AwaitSync(ctx.Done(), c.ackIndex); err != nil {
			return err
		}
	}
	if isAppend {
		resp.LastLog = log.OnDisk(resp.LastLog) // Leader transfers rely on this index.
	}
	reason := ""
	if c.response.Error != nil {
		reason = c.response.Error.Error()
	}
	if err := w.enc.Encode(reason); err != nil {
		return err
	}
	message, err := w.messages.appendTo(w.out.AvailableBuffer(), anyResponse, c.response.Response)
	if err != nil {
		return err
	}
	_, _ = w.out.Write(message) // Flush returns the error.
	return w.out.Flush()
}
