package client

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// AnyCluster is the value of [Config].ClusterID with which a client uses whichever cluster it finds at an address.
const AnyCluster = "any"

// foreignBackoff is how long the client sends nothing to an address at which it has found another cluster.
const foreignBackoff = time.Second

// expectedCluster holds the ID of the client's cluster. All connections share it.
type expectedCluster struct {
	unchecked, configured bool
	id                    atomic.Pointer[string] // nil until the ID is known, and constant afterward
}

func newExpectedCluster(configured string) *expectedCluster {
	e := &expectedCluster{unchecked: strings.EqualFold(configured, AnyCluster), configured: configured != ""}
	if e.configured && !e.unchecked {
		e.id.Store(&configured)
	}
	return e
}

// attach returns a context whose RPCs only the nodes of the expected cluster accept. It returns ctx until that is
// known.
func (e *expectedCluster) attach(ctx context.Context) context.Context {
	if id := e.id.Load(); id != nil {
		return metadata.AppendToOutgoingContext(ctx, streamhousev1.ClusterIDHeader, *id)
	}
	return ctx
}

// learn remembers the first cluster that a response names. It returns false for a response from another cluster, which
// is possible only if its request was sent before that.
func (e *expectedCluster) learn(trailer metadata.MD) bool {
	named := trailer[streamhousev1.ClusterIDHeader]
	if e.unchecked || len(named) == 0 {
		return true
	}
	return e.id.CompareAndSwap(nil, &named[0]) || strings.EqualFold(*e.id.Load(), named[0])
}

// foreignError returns the error for a request to a node of another cluster, which counts as unreachable.
func (n *conn) foreignError() *Error {
	message := fmt.Sprintf("%s is not a node of cluster %s", n.addr, *n.cluster.id.Load())
	if !n.cluster.configured {
		message += "; if that cluster was replaced on purpose, restart this program"
	}
	return &Error{Code: codes.Unavailable, Reason: ErrWrongCluster, Message: message, NotSent: true}
}

// checkRejection returns err, unless it is the rejection by a node of another cluster.
func (n *conn) checkRejection(err error) error {
	if !errors.Is(err, ErrWrongCluster) || n.cluster.id.Load() == nil {
		return err
	}
	n.leaveForeignNode()
	return n.foreignError()
}

// checkResponse returns err, unless the response came from another cluster. That cluster has served the request, but
// its topics and addresses must not enter the client's cache.
func (n *conn) checkResponse(trailer metadata.MD, err error) error {
	if n.cluster.learn(trailer) {
		return n.checkRejection(err)
	}
	n.leaveForeignNode()
	return &Error{Code: codes.Unavailable, Message: n.foreignError().Message}
}

// leaveForeignNode stops the use of the connection for foreignBackoff, and closes it meanwhile, because a host name or
// a load balancer may lead to the right cluster next time. It first lets the requests in flight receive their
// rejections, or their outcome would be unknown.
func (n *conn) leaveForeignNode() {
	now := time.Now()
	n.mu.Lock()
	if now.Before(n.foreignUntil) {
		n.mu.Unlock()
		return
	}
	n.foreignUntil = now.Add(foreignBackoff)
	socket, warn := n.socket, now.Sub(n.lastForeignWarning) > warnInterval
	if warn {
		n.lastForeignWarning = now
	}
	n.mu.Unlock()
	time.AfterFunc(foreignBackoff/2, func() { _ = socket.Close() }) // gRPC may have closed it already.
	if warn {
		n.log.Warn("found another cluster at a node's address; treating the node as unreachable", "node", n.addr, "err", n.foreignError())
	}
}

// isForeign reports whether the address has led to another cluster within foreignBackoff.
func (n *conn) isForeign() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return time.Now().Before(n.foreignUntil)
}
