// Package reach tests the addresses that the nodes advertise. A node cannot see a firewall, a proxy or a DNS record that
// keeps clients from reaching it, so the test runs on the client's side.
package reach

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/fsm"
)

// timeout limits the test of one address.
const timeout = 5 * time.Second

// Checker tests addresses. It sends no token, and bypasses any proxy.
type Checker struct {
	// TLS is nil for plaintext.
	TLS *tls.Config
	// Dial opens a connection. If it is nil, the Checker uses TCP.
	Dial func(ctx context.Context, addr string) (net.Conn, error)
	// NeedsLogin means that TLS alone does not authenticate the caller. The Checker then omits the request that
	// identifies a Kafka listener, because the node would deny it.
	NeedsLogin bool
}

// Result is the outcome of the test of one address.
type Result struct {
	Node, Listener, Addr string
	// Err is nil if the address works.
	Err error
}

// Check tests all client addresses of a cluster concurrently. The results are sorted by node and listener.
func (k Checker) Check(ctx context.Context, c client.Cluster) []Result {
	var results []Result
	for _, n := range c.Nodes {
		addrs := map[string]string{fsm.ListenerGRPC: n.GRPCAddr, fsm.ListenerHTTP: n.HTTPAddr} // The first release has only these.
		maps.Copy(addrs, c.Listeners[n.ID])
		for _, name := range slices.Sorted(maps.Keys(addrs)) {
			if addrs[name] != "" {
				results = append(results, Result{Node: n.ID, Listener: name, Addr: addrs[name]})
			}
		}
	}
	var wg sync.WaitGroup
	for i, r := range results {
		wg.Go(func() { results[i].Err = k.check(ctx, c, r) })
	}
	wg.Wait()
	return results
}

func (k Checker) check(ctx context.Context, c client.Cluster, r Result) error {
	deadline := time.Now().Add(timeout)
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	conn, err := k.dial(ctx, r.Addr)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	// The protocols' clients all get this connection, so that a failure to connect has the same message for each.
	unused := make(chan net.Conn, 1)
	unused <- conn
	dial := func(ctx context.Context, _, addr string) (net.Conn, error) {
		select {
		case first := <-unused:
			return first, nil
		default:
			return k.dial(ctx, addr)
		}
	}
	switch protocol, _, _ := strings.Cut(r.Listener, "/"); protocol { // A protocol of a later version is only dialed.
	case fsm.ListenerGRPC:
		err = k.checkGRPC(ctx, dial, c.ID, r.Addr)
	case fsm.ListenerHTTP:
		err = k.checkHTTP(ctx, dial, r.Addr)
	case fsm.ListenerKafka:
		err = k.checkKafka(ctx, dial, c, r)
	}
	if err != nil && !time.Now().Before(deadline) {
		return fmt.Errorf("it accepted the connection, but did not respond within %s", timeout)
	}
	return err
}

func (k Checker) dial(ctx context.Context, addr string) (net.Conn, error) {
	if k.Dial != nil {
		return k.Dial(ctx, addr)
	}
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if op, ok := errors.AsType[*net.OpError](err); ok {
		return nil, fmt.Errorf("no connection: %w", op.Err)
	}
	return conn, err
}
