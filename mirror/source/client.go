package source

import (
	"context"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/streamhouse/streamhouse/internal/iomutex"
)

const (
	// requestTimeout limits a request with its retries, of which none starts after retryTimeout.
	requestTimeout = 15 * time.Second
	retryTimeout   = 8 * time.Second
	retryBackoff   = 100 * time.Millisecond
	minRetries     = 5
	// reloadInterval is how long a client uses a secret before it reads the files again.
	reloadInterval = 5 * time.Second
)

// Client sends requests to a source. It reconnects when its secret changes, which fails the requests in flight. It is
// safe for concurrent use.
type Client struct {
	dialer     Dialer
	seeds      []string
	secretName string
	// clusterID is the ID that the source must have, or empty for any.
	clusterID string
	options   []kgo.Opt
	// throttledUntil maps the ID of a broker to the time.Time at which its last throttle of fetches ends.
	throttledUntil sync.Map

	mu           iomutex.Mutex
	kafka        *kgo.Client
	secret       *secret
	reloadFailed bool
	loaded       time.Time
	closed       bool
	readers      []*reader
}

var _ kmsg.Requestor = (*Client)(nil)

// Open reads a spec's secret, and returns a client that connects at its first request. The caller must close it.
func (d Dialer) Open(spec Spec) (*Client, error) {
	if err := ValidateSpec(spec); err != nil {
		return nil, err
	}
	return (&Client{dialer: d, seeds: spec.GetSource(), secretName: spec.GetSecret()}).With()
}

// With returns a client for the same source, with its own connections and additional options. The caller must close it.
func (c *Client) With(opts ...kgo.Opt) (*Client, error) {
	other := &Client{
		dialer: c.dialer, seeds: c.seeds, secretName: c.secretName, clusterID: c.clusterID, options: slices.Concat(c.options, opts),
		mu: iomutex.New(),
	}
	if _, _, err := other.current(); err != nil {
		return nil, err
	}
	return other, nil
}

// Close closes the connections, and fails the requests in flight. It is idempotent.
func (c *Client) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	c.disconnectLocked()
	for _, r := range c.readers {
		r.client.Close()
	}
}

func (c *Client) disconnectLocked() {
	if c.kafka != nil {
		c.kafka.Close()
		c.kafka = nil
	}
}

// current returns the connections for the current secret. A secret that was removed or is malformed is an error at the
// second reload in a row. A file that is being rewritten thus interrupts nothing, and a mistake does not stay hidden.
func (c *Client) current() (*kgo.Client, *secret, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil, nil, errClosed
	}
	if c.kafka != nil && time.Since(c.loaded) < reloadInterval {
		return c.kafka, c.secret, nil
	}
	s, err := loadSecret(c.dialer.SecretsDir, c.secretName)
	if err != nil && c.kafka != nil && !c.reloadFailed {
		c.reloadFailed, c.loaded = true, time.Now()
		return c.kafka, c.secret, nil
	}
	if err != nil {
		c.disconnectLocked()
		return nil, nil, err
	}
	if c.kafka == nil || s.digest != c.secret.digest {
		c.disconnectLocked()
		if c.kafka, err = kgo.NewClient(c.optionsFor(s)...); err != nil {
			return nil, nil, Errorf("configure the client for the source: %w", err)
		}
	}
	c.secret, c.loaded, c.reloadFailed = s, time.Now(), false
	return c.kafka, s, nil
}

func (c *Client) optionsFor(s *secret) []kgo.Opt {
	var oldest kversion.Versions
	oldest.SetMaxKeyVersion(kmsg.Metadata.Int16(), 4) // Earlier versions create the topics that they name.
	opts := []kgo.Opt{
		kgo.SeedBrokers(c.seeds...), kgo.ClientID("streamhouse-mirror"), kgo.DisableClientMetrics(), kgo.MinVersions(&oldest),
		kgo.RequestRetries(minRetries + len(c.seeds)), kgo.RetryTimeout(retryTimeout),
		kgo.RetryBackoffFn(func(failures int) time.Duration { return time.Duration(failures) * retryBackoff }),
		kgo.Dialer(func(ctx context.Context, _, addr string) (net.Conn, error) { return c.connect(ctx, s, addr) }),
	}
	if s.login != nil {
		opts = append(opts, kgo.SASL(s.login))
	}
	return append(opts, c.options...)
}

// Request sends a request to the brokers that are responsible for it, and retries for a few seconds. It does not check
// the cluster's ID or the error codes of the response.
func (c *Client) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	kafka, s, err := c.current()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	res, err := kafka.Request(ctx, req)
	return res, c.explain(s, err)
}

// RequestSharded is like Request, but returns the outcome at each broker.
func (c *Client) RequestSharded(ctx context.Context, req kmsg.Request) []kgo.ResponseShard {
	kafka, s, err := c.current()
	if err != nil {
		return []kgo.ResponseShard{{Req: req, Err: err}}
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	shards := kafka.RequestSharded(ctx, req)
	for i := range shards {
		shards[i].Err = c.explain(s, shards[i].Err)
	}
	return shards
}

// Broker returns a requestor for one broker. It does not retry, and does not check the cluster's ID.
func (c *Client) Broker(id int32) kmsg.Requestor { return broker{c, id} }

type broker struct {
	client *Client
	id     int32
}

// Request implements kmsg.Requestor.
func (b broker) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	if b.id < 0 {
		return nil, Errorf("the partition has no leader at the source")
	}
	kafka, s, err := b.client.current()
	if err != nil {
		return nil, err
	}
	res, err := kafka.Broker(int(b.id)).Request(ctx, req)
	if err != nil && ctx.Err() == nil {
		kafka.ForceMetadataRefresh() // The broker may have a new address.
	}
	return res, b.client.explain(s, err)
}
