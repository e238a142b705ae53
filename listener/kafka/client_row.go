package kafka

import (
	"context"
	"fmt"
	"log/slog"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/internal/clients"
)

const (
	// maxSoftwareCacheBytes limits Server.software, and softwareEntryBytes is the size of an entry without its strings.
	maxSoftwareCacheBytes = 256 << 10
	softwareEntryBytes    = 160
	// maxSoftwareBytes limits the name and the version that a connection keeps. Each may be as large as a request.
	maxSoftwareBytes = 120
	// maxNamedTopics limits the topics of a request that counts for each of them. Monitoring tools name more.
	maxNamedTopics = 100
)

// connClient caches the row in which the requests of a connection count. Only the reader uses it.
//
// A client reveals itself in steps: its id with the first request, its software with ApiVersions, and its user with
// SASL. The requests of this handshake count only once the last step is known, or every client would also appear as an
// anonymous one. A connection that ends during the handshake therefore counts only if its login has failed.
type connClient struct {
	auth.Client

	// row is nil during the first handshake. stale is set if it has to be resolved before the next request counts.
	row   *clients.Row
	stale bool
	// uncounted is the number of handshake requests that have no row yet.
	uncounted int
	// negotiated is set once the connection has sent ApiVersions.
	negotiated bool
}

// softwareKey identifies a client across its connections.
type softwareKey struct{ host, clientID string }

// count counts a request that has been admitted, and adds its client to ctx.
func (c *requestContext) count(ctx context.Context) {
	client := &c.conn.client
	if client.ID != c.clientID {
		client.ID, client.stale = c.clientID, true
	}
	if c.rules.AllowAnonymous {
		client.uncounted, client.stale = client.uncounted+1, true
		auth.SetClient(ctx, client.Client, nil)
		return
	}
	if client.stale {
		c.resolveClient()
	}
	auth.SetClient(ctx, client.Client, client.row)
	c.rules.Count(client.row)
}

// nameTopics lists the topics that a request has looked up for its client.
func (c *requestContext) nameTopics(ctx context.Context) {
	switch r := c.req.(type) {
	case *kmsg.MetadataRequest:
		nameEach(ctx, r.Topics, func(t *kmsg.MetadataRequestTopic) string { return c.topicName(stringOrEmpty(t.Topic), t.TopicID) })
	case *kmsg.ListOffsetsRequest:
		nameEach(ctx, r.Topics, func(t *kmsg.ListOffsetsRequestTopic) string { return t.Topic })
	case *kmsg.DescribeTopicPartitionsRequest:
		nameEach(ctx, r.Topics, func(t *kmsg.DescribeTopicPartitionsRequestTopic) string { return t.Topic })
	case *kmsg.DescribeConfigsRequest:
		nameEach(ctx, r.Resources, func(t *kmsg.DescribeConfigsRequestResource) string {
			if t.ResourceType != kmsg.ConfigResourceTypeTopic {
				return ""
			}
			return t.ResourceName
		})
	}
}

func nameEach[T any](ctx context.Context, topics []T, name func(*T) string) {
	if len(topics) > maxNamedTopics {
		return
	}
	for i := range topics {
		auth.NameTopic(ctx, name(&topics[i]))
	}
}

// countHandshake counts the requests of the handshake if the latest one has completed it, or has failed.
func (c *requestContext) countHandshake(ctx context.Context, res kmsg.Response) {
	client := &c.conn.client
	var row *clients.Row
	switch r := res.(type) {
	case *kmsg.ApiVersionsResponse:
		if r.ErrorCode != 0 {
			return
		}
		client.negotiated = true
		if req, ok := c.req.(*kmsg.ApiVersionsRequest); ok && req.Version >= 3 {
			client.Software = fmt.Sprintf("%.*s %.*s", maxSoftwareBytes, req.ClientSoftwareName, maxSoftwareBytes, req.ClientSoftwareVersion)
			key := softwareKey{c.host, client.ID}
			if bytes := softwareEntryBytes + len(client.ID) + len(client.Software); bytes < maxSoftwareCacheBytes/100 {
				c.software.Remove(key)
				c.software.Add(key, client.Software, bytes, maxSoftwareCacheBytes)
			}
		}
		if len(c.auth.Mechanisms(c.id.caller)) == 0 { // no login can follow
			row = c.resolveClient()
		}
	case *kmsg.SASLHandshakeResponse:
		if r.ErrorCode != 0 {
			row = c.conn.countFailedLogin()
		}
	case *kmsg.SASLAuthenticateResponse:
		if r.ErrorCode != 0 {
			row = c.conn.countFailedLogin()
		} else if c.id.login == nil {
			row = c.resolveClient()
		}
	}
	auth.SetClient(ctx, client.Client, row)
}

// resolveClient moves the connection to the row of its current client, and returns that row.
func (c *requestContext) resolveClient() *clients.Row {
	client := &c.conn.client
	if !client.negotiated { // Some libraries send ApiVersions only on their first connection to a node.
		client.Software, _ = c.software.Get(softwareKey{c.host, client.ID})
	}
	row := c.auth.ResolveClient(c.id.caller, client.Client)
	if client.row == nil {
		row.CountConnection()
	}
	row.Attach()
	client.row.Detach()
	client.row, client.stale = row, false
	client.countUncounted(row)
	return row
}

// countFailedLogin counts the requests of the handshake for the connection's host, and returns that row.
func (c *conn) countFailedLogin() *clients.Row {
	row := c.server.auth.ResolveFailedLogin(c.id.caller)
	c.client.countUncounted(row)
	return row
}

func (c *connClient) countUncounted(row *clients.Row) {
	for ; c.uncounted > 0; c.uncounted-- {
		row.CountRequest()
	}
}

// reportUnadmitted counts and logs a request that closes its connection before its header is read.
func (c *conn) reportUnadmitted(ctx context.Context, err error) {
	f := auth.FailureOf(ctx, err, "", "")
	if f.Kind == auth.Rejection { // Admission checks only the credentials.
		c.client.uncounted++
		auth.SetClient(ctx, c.client.Client, c.countFailedLogin())
	} else {
		auth.ClientRow(ctx).CountRequest()
	}
	c.server.auth.ReportFailure(ctx, c.server.log, slog.LevelDebug, f, nil)
}
