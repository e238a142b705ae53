package auth

import (
	"context"
	"net/url"
	"sync/atomic"

	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/clients"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// Client is what a client says about itself. Nothing verifies it, so it never affects a permission.
type Client struct {
	Protocol clients.Protocol
	// ID and Software may be empty, and may have any length and content.
	ID, Software string
}

// ClientFromHeaders returns the gRPC or HTTP client with the given values of streamhousev1.ClientIDHeader and
// User-Agent.
func ClientFromHeaders(protocol clients.Protocol, id, userAgent string) Client {
	if decoded, err := url.PathUnescape(id); err == nil { // An id that was typed by hand may contain a plain percent sign.
		id = decoded
	}
	return Client{Protocol: protocol, ID: id, Software: softwareOf(userAgent)}
}

// SetClient adds the client to the request of ctx, with the row in which the request counts. row is nil if CountRequest
// resolves it, or if another node counts the request. A listener must call SetClient before it serves the request.
func SetClient(ctx context.Context, client Client, row *clients.Row) {
	c := callOf(ctx)
	c.client, c.row = client, row
}

// maxCachedHeaderBytes limits the headers that a connection keeps.
const maxCachedHeaderBytes = 512

// headerClient is the client with the given headers. Once it has a row, it is immutable and shared by a connection's
// requests.
type headerClient struct {
	id, userAgent string
	client        Client
	user          string
	row           *clients.Row
	cache         *atomic.Value // receives the client with its row; may be nil
}

// SetClientHeaders is SetClient for the result of ClientFromHeaders. The requests of a connection almost always have
// the same headers and user, so cache keeps the client and the row of the last one. cache may be nil.
func SetClientHeaders(ctx context.Context, cache *atomic.Value, protocol clients.Protocol, id, userAgent string) {
	var h *headerClient
	if len(id)+len(userAgent) > maxCachedHeaderBytes {
		cache = nil
	} else if cache != nil {
		h, _ = cache.Load().(*headerClient)
	}
	if h == nil || h.id != id || h.userAgent != userAgent {
		h = &headerClient{id: id, userAgent: userAgent, client: ClientFromHeaders(protocol, id, userAgent), cache: cache}
	}
	c := callOf(ctx)
	c.client, c.headers = h.client, h
}

// ClientRow returns the row in which the request of ctx counts. It is nil, and counts nothing, unless the request's
// client is connected to this node.
func ClientRow(ctx context.Context) *clients.Row {
	if c, ok := ctx.Value(callKey{}).(*call); ok {
		return c.row
	}
	return nil
}

// ResolveClient returns the row of a client whose credentials have been accepted.
func (a *Authorizer) ResolveClient(c Caller, client Client) *clients.Row {
	return a.cfg.Clients.Resolve(clients.Key{
		User: a.userOf(&c), Name: client.ID, Host: c.host, Protocol: client.Protocol, Software: client.Software,
	})
}

// ResolveFailedLogin returns the row for the failed logins from the caller's host.
func (a *Authorizer) ResolveFailedLogin(c Caller) *clients.Row {
	return a.cfg.Clients.ResolveFailedLogin(c.host)
}

// userOf returns the user that the caller has proved to be, or the anonymous user.
func (a *Authorizer) userOf(c *Caller) string {
	if p, err := c.principal(a.state()); err == nil {
		return p.User
	}
	return access.Anonymous
}

// CountRequest resolves the row of a request and counts the request in it, unless it has a row already. err is the
// result of the request's admission, or the error with which the request has failed before that. It reports whether it
// has resolved the row of a client, which it does at least for the first such request of a connection.
//
// A method that needs no credentials counts only as a failed login. Health probes are not clients, and a browser that
// has yet to sign in is not an anonymous one.
func (a *Authorizer) CountRequest(ctx context.Context, err error) (resolved bool) {
	switch c := callOf(ctx); {
	case c.row != nil:
	case err != nil && reason.Of(err).Reason == reason.Unauthenticated:
		c.row = a.ResolveFailedLogin(c.Caller)
		c.row.CountRequest()
	case !c.rules.AllowAnonymous && (err == nil || !a.MustAuthenticate(c.Caller)):
		h, user := c.headers, a.userOf(&c.Caller)
		if resolved = h == nil || h.row == nil || h.user != user; !resolved {
			c.row = h.row
		} else if c.row = a.ResolveClient(c.Caller, c.client); h != nil && h.cache != nil {
			h.cache.Store(&headerClient{h.id, h.userAgent, h.client, user, c.row, h.cache})
		}
		c.rules.Count(c.row)
	}
	return resolved
}

// NameTopic lists a topic for the client of a successful request. A write or a read counts its topics itself.
func NameTopic(ctx context.Context, topic string) {
	if topic == "" {
		return
	}
	if c, ok := ctx.Value(callKey{}).(*call); ok && !c.rules.OnDataPath() {
		c.row.NameTopic(topic)
	}
}

// OnDataPath reports whether the method writes records, reads them, or commits a consumer's progress.
func (m Method) OnDataPath() bool {
	return m.Commits || m.Quota == access.ProduceBytes || m.Quota == access.ConsumeBytes
}

// Count counts a request of the method in a client's row.
func (m Method) Count(row *clients.Row) {
	if m.OnDataPath() {
		row.CountOperation()
	} else {
		row.CountRequest()
	}
}
