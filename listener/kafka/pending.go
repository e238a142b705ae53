package kafka

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/broker/inflight"
)

const (
	// resolveAfter is how long a produce request may wait for the connection's writer before a timer resolves it.
	// Otherwise a client that reads no responses would hold the memory of its requests.
	resolveAfter = time.Second
	// A request other than Produce that exceeds largeRequestBytes holds its memory until the response is written. The
	// response can be just as large, and is not counted separately.
	largeRequestBytes = 1 << 20
	// A produce request holds its memory until the response is written if the response exceeds
	// largeProduceResponseBytes. A connection can have up to maxInFlightRequests such responses.
	largeProduceResponseBytes = 64 << 10
)

// pendingRequest is a request that is queued for the connection's writer.
type pendingRequest struct {
	request
	// respond waits for the response. A nil response means that nothing is written, and an error closes the connection.
	respond func(context.Context) (kmsg.Response, error)
	// onWritten is called after the response is written or the write has failed. It may be nil.
	onWritten func()
	// throttle is how long the client must wait because it exceeded a quota.
	throttle time.Duration

	// resolveTimer resolves a produce request if the writer is blocked. It is nil for other requests.
	resolveTimer *time.Timer
	// done is closed when a produce request is resolved, or when the response to any other request is written. It is
	// nil for a raw SASL message.
	done chan struct{}

	// resolve sets frame for an ordinary response, spans and memory for a fetch response, or err on failure. It sets
	// none of them if there is no response.
	frame  []byte
	spans  []span
	memory *inflight.Response
	err    error
}

// start prepares a request for the connection's queue. previous is the done channel of the preceding request, or nil.
// The timer of a produce request waits for previous, so that requests are resolved in order.
func (p *pendingRequest) start(ctx context.Context, previous <-chan struct{}) {
	p.done = make(chan struct{})
	if p.key == kmsg.Produce {
		p.resolveTimer = time.AfterFunc(resolveAfter, func() { // await waits for this function to finish
			if previous != nil {
				<-previous
			}
			p.resolve(ctx)
		})
	}
}

// await returns once the request is resolved. It must be called exactly once.
func (p *pendingRequest) await(ctx context.Context) {
	if p.resolveTimer == nil || p.resolveTimer.Stop() {
		p.resolve(ctx)
		return
	}
	<-p.done
}

// resolve waits for the response and encodes it. It then releases the request's memory, unless largeRequestBytes or
// largeProduceResponseBytes is exceeded.
func (p *pendingRequest) resolve(ctx context.Context) {
	res, err := p.respond(ctx)
	if p.respond, p.err = nil, err; err == nil && res != nil {
		if throttled, ok := res.(kmsg.SetThrottleResponse); ok {
			throttled.SetThrottle(throttleMillis(p.throttle))
		}
		switch fetched := res.(type) {
		case *fetchResponse:
			p.spans, p.memory = fetched.frame(p.correlationID), fetched.memory
		case *shareFetchResponse:
			p.spans, p.memory = fetched.frame(p.correlationID), fetched.memory
		default:
			p.frame, p.err = responseFrame(p.correlationID, res)
		}
	}
	if p.releaseDecoded != nil { // Only the encoded response remains, which a client may take long to read.
		p.releaseDecoded()
	}
	large := len(p.body) > largeRequestBytes
	if p.key == kmsg.Produce {
		large = len(p.frame) > largeProduceResponseBytes
	}
	if !large {
		p.release()
		p.release, p.body = nil, nil
	}
	if p.key == kmsg.Produce && p.done != nil {
		close(p.done)
	}
}

// holdsMemory reports whether a resolved request still holds its memory.
func (p *pendingRequest) holdsMemory() bool { return p.release != nil }

// finish releases the memory of a resolved request and its response.
func (p *pendingRequest) finish() {
	if p.holdsMemory() {
		p.release()
	}
	if p.onWritten != nil {
		p.onWritten()
	}
	if p.key != kmsg.Produce && p.done != nil {
		close(p.done)
	}
}
