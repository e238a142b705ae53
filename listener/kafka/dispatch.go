package kafka

import (
	"context"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker/fetch"
	"github.com/streamhouse/streamhouse/broker/routing"
)

// requestContext holds the state of one request. The handlers are its methods.
type requestContext struct {
	*Server
	// listener is the name of the listener that accepted the connection. Responses advertise the addresses of the
	// listeners with that name.
	listener string
	clientID string
	// host is the client's IP address.
	host string
	id   *identity
	// conn and producer are nil for a forwarded request.
	conn     *conn
	producer *producerConn
	// unresolved tracks the connection's idempotent batches that have no final outcome yet.
	unresolved *unresolvedBatches
	// forwardedAdmin is the result of fromAdminClient on the node that has forwarded the request.
	forwardedAdmin bool
	// onWritten is called after the response is written or the write has failed. It may be nil.
	onWritten func()

	req kmsg.Request
	// version is the version that the client has sent. Like rules, it is not set for a forwarded request.
	version int16
	rules   auth.Method
	// started is zero unless successful requests are logged.
	started time.Time
	// explained is the worst error that was passed to explain.
	explained failure
	// fetched is the first partition for which a fetch returns records, or nil.
	fetched *fetch.PartitionRead
}

// lookupTimeout limits the lookup of topics that this node does not know, in case the metadata group is unresponsive.
// It is short because the lookup delays the connection's later requests.
const lookupTimeout = time.Second

// dispatch decodes a request and runs its handler. For Produce it only starts the writes. An error closes the
// connection.
func (c *conn) dispatch(ctx context.Context, r *request) (*pendingRequest, error) {
	host, _ := hostPort(c.RemoteAddr().String())
	rc := &requestContext{Server: c.server, listener: c.listener, clientID: r.clientID, host: host, id: &c.id, conn: c, producer: &c.producer}
	a, known := c.server.apiAt(r.key, c.server.broker.View().FeatureLevel())
	req := r.key.Request()
	rc.req, rc.version, rc.rules = req, r.version, a.rules
	rc.begin(ctx)
	if r.key == kmsg.ApiVersions && r.version > a.max {
		res := c.server.versions(0, codeUnsupportedVersion)
		rc.report(ctx, res)
		return &pendingRequest{request: *r, respond: func(context.Context) (kmsg.Response, error) { return res, nil }}, nil
	}
	if !known || r.version < a.min || r.version > a.max {
		return nil, badFrame("unsupported request %s, version %d", r.key.Name(), r.version)
	}
	req.SetVersion(r.version)
	held, err := c.server.decode(ctx, req, r.body)
	if held > 0 {
		releaseFrame, releaseDecoded := r.release, sync.OnceFunc(func() { c.server.decoded.Release(held) })
		r.releaseDecoded = releaseDecoded
		r.release = func() {
			releaseFrame()
			releaseDecoded()
		}
	}
	if err != nil {
		return nil, badFrame("failed to decode request %s, version %d: %s", r.key.Name(), r.version, err)
	}
	ctx = c.elections.observe(ctx, req)
	c.admin.observe(req)
	if produce, ok := req.(*kmsg.ProduceRequest); ok {
		rc.unresolved = &c.unresolved
		if r.version >= produceByIDVersion {
			return &pendingRequest{request: *r, respond: rc.produceByID(ctx, produce)}, nil
		}
		return &pendingRequest{request: *r, respond: rc.startProduce(ctx, produce)}, nil
	}
	switch r.key {
	case kmsg.Fetch, kmsg.ShareFetch, kmsg.JoinGroup, kmsg.SyncGroup: // these wait for records or other members, with their own timeouts
	default:
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, routing.DefaultDeadline)
		defer cancel()
	}
	res, err := rc.routeByName(ctx, a, req)
	if err == nil {
		err = c.lookups.observe(req, res)
	}
	if err != nil {
		return nil, err
	}
	if a.rules.AllowAnonymous {
		rc.countHandshake(ctx, res)
	}
	rc.report(ctx, res)
	res.SetVersion(r.version)
	return &pendingRequest{request: *r, respond: func(context.Context) (kmsg.Response, error) { return res, nil }, onWritten: rc.onWritten}, nil
}

// startProduce calls produce with the timeout for starting the writes.
func (c *requestContext) startProduce(ctx context.Context, r *kmsg.ProduceRequest) func(context.Context) (kmsg.Response, error) {
	ctx, cancel := context.WithTimeout(ctx, c.produceStartTimeout(r))
	defer cancel()
	return c.produce(ctx, r)
}
