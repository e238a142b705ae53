package kafka

import (
	"context"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/clients"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/group/classic"
)

// A group's coordinator is the leader of its shard, so the coordinator moves with every leader transfer and with the
// group's slot. Some clients, such as kafka-go, look for the new coordinator only after a heartbeat has failed. If a
// commit fails with NOT_COORDINATOR, they report the error to the application. A node that recently coordinated a
// group therefore forwards the group's requests to the new coordinator.
//
// Heartbeats are forwarded for a shorter time than other requests. As a result, a member sees its first NOT_COORDINATOR
// in a heartbeat response, which every client handles silently, and its commits still succeed while it moves to the new
// coordinator.
const (
	// heartbeatForwardWindow and commitForwardWindow are measured from the last request that this node served as the
	// slot's coordinator.
	heartbeatForwardWindow = 30 * time.Second
	commitForwardWindow    = 2 * time.Minute
	// forwardTimeout limits the wait for a new coordinator. It is below the 5 s that kafka-go waits for a response.
	forwardTimeout = 4 * time.Second
	// probeTimeout replaces forwardTimeout from a failure until the next success. This node may be partitioned from the
	// others, and its clients should then soon look for the new coordinator themselves.
	probeTimeout = 500 * time.Millisecond
	// redirectDelay is how long a member needs to send its next heartbeat and its final commit, assuming the default
	// heartbeat interval of 3 s.
	redirectDelay = 3500 * time.Millisecond
)

// forwarding remembers the slots whose groups this node has coordinated recently. The zero value is ready for use, and
// it is safe for concurrent use.
type forwarding struct {
	mu      sync.Mutex
	slots   map[uint32]coordinatorActivity // guarded by mu
	leaving bool                           // guarded by mu; the node is shutting down
}

// coordinatorActivity records when this node last served a request as a slot's coordinator, and when it last served or
// forwarded a classic heartbeat for that slot.
type coordinatorActivity struct {
	lastServed, lastHeartbeat time.Time
	// failed is set if the last attempt to forward a request failed.
	failed bool
}

// record notes a successfully served request. local is true if this node served it, and false if this node forwarded
// it.
func (f *forwarding) record(slot uint32, key kmsg.Key, local bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.slots == nil {
		f.slots = make(map[uint32]coordinatorActivity)
	}
	c, now := f.slots[slot], time.Now()
	c.failed = false
	if local {
		c.lastServed = now
	}
	if key == kmsg.Heartbeat {
		c.lastHeartbeat = now
	}
	f.slots[slot] = c
}

// shouldForward reports whether a request for a group in the slot should be forwarded.
func (f *forwarding) shouldForward(slot uint32, key kmsg.Key) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	since := time.Since(f.slots[slot].lastServed)
	if key == kmsg.Heartbeat || key == kmsg.ConsumerGroupHeartbeat {
		return since < heartbeatForwardWindow && !f.leaving
	}
	return since < commitForwardWindow
}

// recordFailure notes that a request could not be forwarded.
func (f *forwarding) recordFailure(slot uint32) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if c, ok := f.slots[slot]; ok {
		c.failed = true
		f.slots[slot] = c
	}
}

// timeout returns how long a request for a group in the slot may wait for the new coordinator.
func (f *forwarding) timeout(slot uint32) time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.slots[slot].failed {
		return probeTimeout
	}
	return forwardTimeout
}

// leave stops forwarding heartbeats. It returns the time of the latest classic heartbeat among the slots for which
// moved returns true.
func (f *forwarding) leave(moved func(slot uint32) bool) (last time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.leaving = true
	for slot, c := range f.slots {
		if c.lastHeartbeat.After(last) && moved(slot) {
			last = c.lastHeartbeat
		}
	}
	return last
}

// RedirectMembers redirects group members to their new coordinators. Call it during a graceful shutdown, after the node
// has transferred leadership of its shards. It waits until the members have had time to send their next heartbeat, and
// forwards their commits in the meantime. It returns immediately if no member of a classic group has sent a heartbeat
// recently.
func (s *Server) RedirectMembers(ctx context.Context) {
	last := s.forwarding.leave(func(slot uint32) bool { return !s.broker.Coordinates(slot) })
	if left := time.Until(last.Add(redirectDelay)); left > 0 {
		_ = pause.For(ctx, left) // the shutdown continues in either case
	}
}

// forwardedGroup returns the group of a request, and reports whether the request can be forwarded. JoinGroup and
// SyncGroup are never forwarded: a rebalance in progress does not survive a change of coordinator, and a joining member
// should contact the new coordinator directly. TxnOffsetCommit is never forwarded either, because the connection rule
// works only on the node that accepted the connection.
func forwardedGroup(req kmsg.Request) (name string, ok bool) {
	switch r := req.(type) {
	case *kmsg.OffsetCommitRequest:
		return r.Group, true
	case *kmsg.HeartbeatRequest:
		return r.Group, true
	case *kmsg.ConsumerGroupHeartbeatRequest:
		return r.Group, true
	case *kmsg.LeaveGroupRequest:
		return r.Group, true
	case *kmsg.OffsetFetchRequest:
		if len(r.Groups) == 1 {
			return r.Groups[0].Group, true
		}
		return r.Group, r.Version < 8 // later versions can name groups of several shards
	default:
		return "", false
	}
}

// forwardedSlot returns the slot of a request's group, and reports whether the request can be forwarded.
func forwardedSlot(req kmsg.Request) (slot uint32, ok bool) {
	name, ok := forwardedGroup(req)
	if !ok {
		return 0, false
	}
	return fsm.SlotOf(name), true
}

// route handles a request on this node, or forwards it if the coordinator of its group has recently moved to another
// node.
func (c *requestContext) route(ctx context.Context, a api, req kmsg.Request) (kmsg.Response, error) {
	slot, ok := forwardedSlot(req)
	if !ok {
		return a.handle(c, ctx, req)
	}
	key := kmsg.Key(req.Key())
	res, err := c.handleAsCoordinator(ctx, slot, a, req)
	if err == nil {
		c.forwarding.record(slot, key, true)
		return res, nil
	}
	if c.forwarding.shouldForward(slot, key) && !c.locator.SelfAvoided() { // Forwarding would keep the members on a sick node.
		forwarded, err := c.forward(ctx, slot, a, req)
		if err == nil {
			c.forwardMetrics.succeeded.Inc()
			return forwarded, nil
		}
		c.forwardMetrics.failed.Inc()
		c.log.Debug("failed to forward a request to the new group coordinator", "request", key.Name(), "slot", slot, "error", err)
		c.forwarding.recordFailure(slot)
	}
	if res != nil {
		return res, nil
	}
	return a.handle(c, ctx, req) // builds the error response for this request type
}

// handleAsCoordinator handles a request if this node leads the slot's shard, and otherwise returns NOT_LEADER. If the node
// loses leadership while handling the request, it returns the handler's response together with that error.
func (c *requestContext) handleAsCoordinator(ctx context.Context, slot uint32, a api, req kmsg.Request) (kmsg.Response, error) {
	if !c.broker.Coordinates(slot) {
		return nil, classic.ErrNotCoordinator
	}
	res, err := a.handle(c, ctx, req)
	if err != nil {
		return nil, err
	}
	moved := worstError(res, func(code int16) int {
		// A coordinator that cannot write, for example because its disk is full, also returns these two codes. They
		// indicate a move only if this node no longer leads the shard.
		unavailable := code == codeCoordinatorLoading || code == codeCoordinatorNotAvailable
		if code == codeNotCoordinator || unavailable && !c.broker.Coordinates(slot) {
			return 1
		}
		return 0
	})
	if moved.code != 0 {
		return res, classic.ErrNotCoordinator
	}
	return res, nil
}

// forward sends a request to the current coordinator, and waits for one if a leader transfer is in progress. Every
// forwarded request type is idempotent.
func (c *requestContext) forward(ctx context.Context, slot uint32, a api, req kmsg.Request) (res kmsg.Response, err error) {
	ctx, cancel := context.WithTimeout(ctx, c.forwarding.timeout(slot))
	defer cancel()
	err = c.broker.OnCoordinatorNode(ctx, slot, func(ctx context.Context, nodeID string) (err error) {
		local := nodeID == c.cfg.NodeID
		if local {
			res, err = c.handleAsCoordinator(ctx, slot, a, req)
		} else {
			res, err = c.forwardTo(ctx, nodeID, req)
		}
		if err == nil {
			c.forwarding.record(slot, kmsg.Key(req.Key()), local)
		}
		return err
	})
	return res, err
}

func (c *requestContext) forwardTo(ctx context.Context, nodeID string, req kmsg.Request) (kmsg.Response, error) {
	body, err := c.broker.ForwardKafka(ctx, nodeID, routing.KafkaRequest{
		Key: req.Key(), Version: req.GetVersion(), Body: req.AppendTo(nil), ClientID: c.clientID, Listener: c.listener,
		FromAdminClient: c.fromAdminClient(),
	})
	if err != nil {
		return nil, err
	}
	res := req.ResponseKind()
	return res, res.ReadFrom(body)
}

// ServeForwarded serves a request that the previous coordinator of its group has forwarded, and returns the body of the
// response. It never forwards the request again.
func (s *Server) ServeForwarded(ctx context.Context, r routing.KafkaRequest) ([]byte, error) {
	a, req := s.apis[kmsg.Key(r.Key)], kmsg.RequestForKey(r.Key)
	if a.handle == nil || r.Version < a.min || r.Version > a.max {
		return nil, reason.Invalid("key", "request %s, version %d is not supported", kmsg.NameForKey(r.Key), r.Version)
	}
	req.SetVersion(r.Version)
	held, err := s.decode(ctx, req, r.Body)
	defer s.decoded.Release(held)
	if err != nil && ctx.Err() != nil {
		return nil, err
	}
	if err != nil {
		return nil, reason.Invalid("body", "failed to decode request %s: %s", kmsg.NameForKey(r.Key), err)
	}
	slot, ok := forwardedSlot(req)
	if !ok {
		return nil, reason.Invalid("key", "request %s cannot be forwarded", kmsg.NameForKey(r.Key))
	}
	id := &identity{caller: auth.ForwardedCaller(r.User, r.Host)}
	ctx = auth.WithRules(ctx, id.caller, auth.Kafka+kmsg.NameForKey(r.Key), a.rules)
	auth.SetClient(ctx, auth.Client{Protocol: clients.Kafka, ID: r.ClientID}, nil)
	c := &requestContext{
		Server: s, listener: r.Listener, clientID: r.ClientID, host: r.Host, id: id, forwardedAdmin: r.FromAdminClient, req: req,
	}
	res, err := c.handleAsCoordinator(ctx, slot, a, req)
	if err != nil {
		return nil, err
	}
	res.SetVersion(r.Version)
	return res.AppendTo(nil), nil
}
