package object

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"time"
)

const (
	connectTimeout = 5 * time.Second
	// idleConns is the number of connections that are kept for reuse. It exceeds the number of parallel reads and
	// uploads, so that a request does not start with a TLS handshake. The number of open connections is not limited.
	idleConns = 128
)

// newHTTPClient returns a client whose responses have passed verify.
func newHTTPClient(o options, verify func(*http.Request, *http.Response) error) *http.Client {
	return &http.Client{Transport: verifier{newTransport(o).RoundTrip, verify}}
}

// newTransport returns a transport for Google Cloud Storage and Azure. It has no response timeout, because WithRetry
// aborts idle attempts.
func newTransport(o options) *http.Transport {
	t := &http.Transport{
		Proxy:                 http.ProxyFromEnvironment,
		DialContext:           o.dial,
		TLSClientConfig:       o.tls,
		TLSHandshakeTimeout:   2 * connectTimeout,
		ExpectContinueTimeout: time.Second,
		IdleConnTimeout:       90 * time.Second,
		MaxIdleConnsPerHost:   idleConns,
	}
	useHTTP1(t)
	return t
}

func (o options) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	c, err := (&net.Dialer{Timeout: connectTimeout}).DialContext(ctx, network, addr)
	if err != nil || o.wrapConn == nil {
		return c, err
	}
	return o.wrapConn(c), nil
}

// useHTTP1 restricts t to HTTP/1.1. HTTP/2 would multiplex all requests on one TCP connection, so parallel reads and
// uploads would share the bandwidth of that connection, and a hedged request would queue behind the request that it is
// meant to overtake.
func useHTTP1(t *http.Transport) {
	t.Protocols = new(http.Protocols)
	t.Protocols.SetHTTP1(true)
	if t.TLSClientConfig != nil { // the clone of a transport may already offer HTTP/2 in the handshake
		t.TLSClientConfig = t.TLSClientConfig.Clone()
		t.TLSClientConfig.NextProtos = nil
	}
}

// rangeHeader returns the value of the Range header for the arguments of Bucket.Get, or "" for the whole object. length
// must not be 0.
func rangeHeader(offset, length int64) string {
	switch {
	case length > 0:
		return fmt.Sprintf("bytes=%d-%d", offset, offset+length-1)
	case offset > 0:
		return fmt.Sprintf("bytes=%d-", offset)
	default:
		return ""
	}
}
