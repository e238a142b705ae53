package matrix_test

import (
	"context"
	"encoding/binary"
	"net"
	"sync"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// delayingProxy forwards Kafka connections, and delays the first EndTxn request of each transactional id as a network
// might (KAFKA-17754). The client loses its connection and retries on a new one. The node receives the first request on
// the old connection later, just before the client's next abort.
type delayingProxy struct {
	mu      sync.Mutex
	delayed map[string]*delayedRequest // by transactional id
}

// delayedRequest is an EndTxn request that the proxy holds back.
type delayedRequest struct {
	// release is closed to deliver the request, and done is closed when the node has responded or disconnected.
	release, done chan struct{}
	releaseOnce   sync.Once
}

func newDelayingProxy() *delayingProxy {
	return &delayingProxy{delayed: make(map[string]*delayedRequest)}
}

func (p *delayingProxy) forward(ctx context.Context, client net.Conn, target string) {
	server, err := new(net.Dialer).DialContext(ctx, "tcp", target)
	if err != nil {
		_ = client.Close()
		return
	}
	closeBoth := func() { _, _ = client.Close(), server.Close() }
	defer context.AfterFunc(ctx, closeBoth)()
	var (
		held *delayedRequest
		wg   sync.WaitGroup
	)
	wg.Go(func() {
		copyFrames(server, client, func(request []byte) bool {
			end, ok := parseEndTxn(request)
			if !ok {
				return true
			}
			delayed, first := p.requestOf(end.TransactionalID)
			switch {
			case first:
				held = delayed
				_ = client.Close()
				return waitClosed(ctx, delayed.release)
			case !end.Commit:
				delayed.releaseOnce.Do(func() { close(delayed.release) })
				return waitClosed(ctx, delayed.done)
			default:
				return true
			}
		})
		if held == nil {
			closeBoth()
		}
	})
	// After a request was held back, this ends when its response cannot be forwarded or the node disconnects.
	copyFrames(client, server, func([]byte) bool { return true })
	_ = client.Close()
	wg.Wait()
	closeBoth()
	if held != nil {
		close(held.done)
	}
}

// requestOf returns the delayed request of a transactional id, and whether this call has created it.
func (p *delayingProxy) requestOf(id string) (delayed *delayedRequest, created bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if created = p.delayed[id] == nil; created {
		p.delayed[id] = &delayedRequest{release: make(chan struct{}), done: make(chan struct{})}
	}
	return p.delayed[id], created
}

// delivered reports whether a delayed request of the transactional id has reached its node.
func (p *delayingProxy) delivered(id string) bool {
	delayed, _ := p.requestOf(id)
	select {
	case <-delayed.done:
		return true
	default:
		return false
	}
}

// waitClosed reports whether the channel was closed before ctx ended.
func waitClosed(ctx context.Context, c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	case <-ctx.Done():
		return false
	}
}

// parseEndTxn decodes a request with its header, and reports whether it is an EndTxn request.
func parseEndTxn(request []byte) (*kmsg.EndTxnRequest, bool) {
	if kmsg.Key(binary.BigEndian.Uint16(request)) != kmsg.EndTxn {
		return nil, false
	}
	header := kbin.Reader{Src: request[2:]}
	end := &kmsg.EndTxnRequest{Version: header.Int16()}
	header.Int32()          // the correlation id
	header.NullableString() // the client id
	if end.IsFlexible() {
		kmsg.SkipTags(&header)
	}
	return end, end.ReadFrom(header.Src) == nil
}
