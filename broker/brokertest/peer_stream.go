package brokertest

import (
	"context"
	"io"
	"path"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/broker/grpcserver"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// NewStream implements grpc.ClientConnInterface. The stream fails at its next message if the node is down, and delivers
// no more messages once it is frozen.
func (p *Peer) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, _ ...grpc.CallOption) (grpc.ClientStream, error) {
	name := path.Base(method)
	p.mu.Lock()
	p.calls = append(p.calls, name)
	p.mu.Unlock()
	if err := p.checkUp(); err != nil {
		return nil, err
	}
	ctx, end := context.WithCancelCause(ctx)
	requests, responses := make(chan proto.Message), make(chan proto.Message)
	go func() { // It ends with the caller's context, as the goroutines of a real stream do.
		err := status.Error(codes.Unimplemented, "unknown method "+name)
		if !slices.Contains(p.Unimplemented, name) {
			i := slices.IndexFunc(nodev1.NodeService_ServiceDesc.Streams, func(s grpc.StreamDesc) bool { return s.StreamName == desc.StreamName })
			server := &serverStream{streamEnd: streamEnd{p, ctx, requests, responses}}
			err = grpcserver.ToStatus(nodev1.NodeService_ServiceDesc.Streams[i].Handler(p.service, server))
		}
		if err == nil {
			err = io.EOF
		}
		end(err)
	}()
	return &clientStream{streamEnd: streamEnd{p, ctx, responses, requests}}, nil
}

func (p *Peer) checkUp() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.Down {
		return status.Error(codes.Unavailable, ErrUnreachable.Error())
	}
	return nil
}

// transferTime returns how long a message occupies the link.
func (p *Peer) transferTime(m proto.Message) time.Duration {
	return time.Duration(proto.Size(m)) * p.TimePerByte
}

// streamEnd is one side of an in-process stream.
type streamEnd struct {
	peer    *Peer
	ctx     context.Context //nolint:containedctx // the lifetime of the stream
	in, out chan proto.Message
}

func (s streamEnd) send(m any) error {
	if s.peer.Frozen.Load() {
		<-s.ctx.Done()
	}
	if s.peer.TimePerByte > 0 {
		_ = pause.For(s.ctx, s.peer.transferTime(m.(proto.Message))) // The context is checked next.
	}
	if s.ctx.Err() != nil {
		return context.Cause(s.ctx)
	}
	select {
	case s.out <- proto.Clone(m.(proto.Message)):
		return nil
	case <-s.ctx.Done():
		return context.Cause(s.ctx)
	}
}

func (s streamEnd) recv(m any) error {
	select {
	case next := <-s.in:
		proto.Merge(m.(proto.Message), next)
		return s.peer.checkUp()
	case <-s.ctx.Done():
		return context.Cause(s.ctx)
	}
}

// clientStream and serverStream implement the methods that the generated code calls.
type (
	clientStream struct {
		grpc.ClientStream
		streamEnd
	}
	serverStream struct {
		grpc.ServerStream
		streamEnd
	}
)

// SendMsg implements grpc.ClientStream.
func (s *clientStream) SendMsg(m any) error { return s.send(m) }

// RecvMsg implements grpc.ClientStream.
func (s *clientStream) RecvMsg(m any) error { return s.recv(m) }

// Context implements grpc.ServerStream.
func (s *serverStream) Context() context.Context { return s.ctx }

// SendMsg implements grpc.ServerStream.
func (s *serverStream) SendMsg(m any) error { return s.send(m) }

// RecvMsg implements grpc.ServerStream.
func (s *serverStream) RecvMsg(m any) error { return s.recv(m) }
