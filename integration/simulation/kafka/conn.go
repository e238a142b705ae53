package kafka

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// requestTimeout is how long a client waits for a response before it abandons the connection, by default.
const requestTimeout = 1500 * time.Millisecond

var formatter = kmsg.NewRequestFormatter(kmsg.FormatterClientID("simulation"))

// conn is a connection with at most one request in flight.
type conn struct {
	net.Conn
	timeout       time.Duration
	correlationID int32
}

// dial connects to a broker. Like all real clients, it completes a handshake before it sends other requests.
func (c *Client) dial(ctx context.Context, addr string) (*conn, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	raw, err := c.cfg.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	cn := &conn{Conn: raw, timeout: cmp.Or(c.cfg.RequestTimeout, requestTimeout)}
	if _, err := cn.roundTrip(ctx, kmsg.NewPtrApiVersionsRequest()); err != nil {
		return nil, errors.Join(err, cn.Close())
	}
	return cn, nil
}

func (cn *conn) encode(req kmsg.Request) []byte {
	cn.correlationID++
	return formatter.AppendRequest(nil, req, cn.correlationID)
}

func (cn *conn) roundTrip(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	frame, err := cn.exchange(ctx, cn.encode(req))
	if err != nil {
		return nil, err
	}
	resp, headerBytes := req.ResponseKind(), 4
	if resp.IsFlexible() {
		headerBytes++ // the number of tags, which is zero
	}
	if len(frame) < headerBytes || int32(binary.BigEndian.Uint32(frame)) != cn.correlationID {
		return nil, errors.Join(ErrProtocol, errors.New("the response has the wrong correlation id"))
	}
	if err := resp.ReadFrom(frame[headerBytes:]); err != nil {
		return nil, errors.Join(ErrProtocol, err)
	}
	return resp, nil
}

// exchange writes a request and returns the frame of its response.
func (cn *conn) exchange(ctx context.Context, request []byte) ([]byte, error) {
	if err := cn.SetDeadline(time.Now().Add(cn.timeout)); err != nil {
		return nil, err
	}
	defer context.AfterFunc(ctx, func() { _ = cn.Close() })()
	if _, err := cn.Write(request); err != nil {
		return nil, err
	}
	var size [4]byte
	if _, err := io.ReadFull(cn, size[:]); err != nil {
		return nil, err
	}
	frame := make([]byte, binary.BigEndian.Uint32(size[:]))
	_, err := io.ReadFull(cn, frame)
	return frame, err
}
