package kafka

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/integration/simulation/history"
	"github.com/streamhouse/streamhouse/internal/pause"
)

var (
	// ErrProtocol means that a response violates the protocol.
	ErrProtocol = errors.New("protocol violation")
	// ErrRetried accompanies the error of a request if an attempt may have taken effect without a clear response.
	ErrRetried = errors.New("an attempt had an unknown outcome")
)

// Config configures a Client.
type Config struct {
	Dial    func(ctx context.Context, addr string) (net.Conn, error)
	Brokers []string
	// RequestTimeout, if set, replaces the default time for which the client waits for a response.
	RequestTimeout time.Duration
	// Rand is used only by the goroutine that calls the client.
	Rand *rand.Rand
	// Logf writes to the trace.
	Logf func(format string, args ...any)
	// Late is the fraction of a producer's requests for which the client abandons the connection and retries. Most of
	// these requests are delivered only after some later ones. OnLate is then called, from any goroutine.
	Late   float64
	OnLate func()
	// OnError is called with each error code that a broker returns for a partition, even if the client then retries. The
	// partition's number is -1 if the error concerns its topic.
	OnError func(history.Partition, error)
}

// Client routes and retries requests. It is not safe for concurrent use.
type Client struct {
	cfg   Config
	conns map[string]*conn
	// routes holds the addresses of leaders and coordinators, by history.Partition or coordinator.
	routes map[any]string
	// Retries counts the attempts that were repeated. Each of them may still arrive.
	Retries int

	delayed    []*delayedRequest
	deliveries sync.WaitGroup
	// scripted is the request that DelayNext has asked for, until the client sends it.
	scripted *delayedRequest
}

// NewClient returns a client, which connects on demand.
func NewClient(cfg Config) *Client {
	return &Client{cfg: cfg, conns: make(map[string]*conn), routes: make(map[any]string)}
}

// Close delivers the delayed requests and closes all connections.
func (c *Client) Close(ctx context.Context) {
	for addr := range c.conns {
		c.disconnect(addr)
	}
	for len(c.delayed) > 0 {
		c.deliverDue(ctx)
	}
	c.deliveries.Wait()
}

func (c *Client) disconnect(addr string) {
	_ = c.conns[addr].Close() // closing a simulated connection cannot fail
	delete(c.conns, addr)
}

// send makes one attempt. After an error, the next request uses a new connection.
func (c *Client) send(ctx context.Context, addr string, req kmsg.Request) (kmsg.Response, error) {
	c.deliverDue(ctx)
	if c.conns[addr] == nil {
		cn, err := c.dial(ctx, addr)
		if err != nil {
			return nil, err
		}
		c.conns[addr] = cn
	}
	if c.delays(req) {
		return nil, c.abandon(ctx, addr, req)
	}
	resp, err := c.conns[addr].roundTrip(ctx, req)
	if err != nil {
		c.disconnect(addr)
	}
	return resp, err
}

// coordinator is the route to the coordinator of a consumer group or a transactional id.
type coordinator struct {
	kind int8
	key  string
}

const groupCoordinator, transactionCoordinator = 0, 1

// resolve returns the address for a route. It asks a random broker unless it knows the address.
func (c *Client) resolve(ctx context.Context, route any) (string, error) {
	if addr, ok := c.routes[route]; ok {
		return addr, nil
	}
	via := c.cfg.Brokers[c.cfg.Rand.IntN(len(c.cfg.Brokers))]
	switch route := route.(type) {
	case coordinator:
		resp, err := c.send(ctx, via, &kmsg.FindCoordinatorRequest{Version: 3, CoordinatorKey: route.key, CoordinatorType: route.kind})
		if err != nil {
			return "", err
		}
		if found := resp.(*kmsg.FindCoordinatorResponse); found.ErrorCode == 0 {
			c.routes[route] = address(found.Host, found.Port)
		}
	case history.Partition:
		if _, err := c.Metadata(ctx, via, route.Topic); err != nil {
			return "", err
		}
	}
	if addr, ok := c.routes[route]; ok {
		return addr, nil
	}
	return "", fmt.Errorf("%s knows no leader for %v", via, route)
}

// Leadership is a partition's leader according to one broker.
type Leadership struct {
	Partition history.Partition
	Addr      string
	Epoch     int32
}

// Metadata asks a broker once for the leaders of topics, and updates the client's routes. The result omits the partitions
// that have no leader.
func (c *Client) Metadata(ctx context.Context, addr string, topics ...string) (leaders []Leadership, _ error) {
	req := &kmsg.MetadataRequest{Version: 9}
	for _, name := range topics {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	raw, err := c.send(ctx, addr, req)
	if err != nil {
		return nil, err
	}
	resp := raw.(*kmsg.MetadataResponse)
	for _, t := range resp.Topics {
		if err := kerr.ErrorForCode(t.ErrorCode); err != nil {
			c.cfg.OnError(history.Partition{Topic: *t.Topic, Number: -1}, err)
		}
		for _, p := range t.Partitions {
			for _, b := range resp.Brokers {
				if b.NodeID == p.Leader {
					l := Leadership{history.Partition{Topic: *t.Topic, Number: p.Partition}, address(b.Host, b.Port), p.LeaderEpoch}
					c.routes[l.Partition], leaders = l.Addr, append(leaders, l)
				}
			}
		}
	}
	return leaders, nil
}

func address(host string, port int32) string { return net.JoinHostPort(host, strconv.Itoa(int(port))) }

const minBackoff, maxBackoff = 10 * time.Millisecond, 300 * time.Millisecond

// call sends a request along a route until the response has no retriable error, or until ctx is done. code returns the
// error code of a response.
func call[R kmsg.Response](ctx context.Context, c *Client, route any, req kmsg.Request, code func(R) int16) (resp R, err error) {
	var retried error
	for backoff := minBackoff; ; backoff = min(2*backoff, maxBackoff) {
		var addr string
		if addr, err = c.resolve(ctx, route); err == nil {
			var raw kmsg.Response
			if raw, err = c.send(ctx, addr, req); err == nil {
				resp = raw.(R)
				if err = kerr.ErrorForCode(code(resp)); err == nil {
					return resp, nil
				}
				if p, ok := route.(history.Partition); ok {
					c.cfg.OnError(p, err)
				}
			}
			c.cfg.Logf("%s to %s: %v", kmsg.NameForKey(req.Key()), addr, err)
			if !retriable(err) {
				return resp, errors.Join(err, retried)
			}
			retried = ErrRetried
			c.Retries++
			delete(c.routes, route)
		}
		if stopped := pause.For(ctx, backoff); stopped != nil {
			return resp, errors.Join(stopped, retried)
		}
	}
}

func retriable(err error) bool {
	if code, ok := errors.AsType[*kerr.Error](err); ok {
		return code.Retriable || errors.Is(err, kerr.ConcurrentTransactions)
	}
	return !errors.Is(err, ErrProtocol)
}
