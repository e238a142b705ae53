package grpc

import (
	"context"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker"
	"github.com/streamhouse/streamhouse/broker/grpcserver"
)

// errorCounter counts the failed RPCs of producers and consumers, whether the broker, an interceptor or gRPC itself
// rejected them. gRPC rejects an oversized or undecodable message inside the method handler, before any interceptor
// runs.
//
// A stats.Handler would see these failures too, as well as RPCs with an unsupported encoding. It is not used because it
// costs about twenty allocations per RPC and two per stream message.
type errorCounter struct {
	broker *broker.Broker
}

// countedError marks an error that the interceptor has already counted.
type countedError struct{ error }

// Unwrap returns the wrapped error.
func (c countedError) Unwrap() error { return c.error }

// unary is a grpc.UnaryServerInterceptor. It also notes the names in a successful RPC, because another interceptor
// would cost every RPC an allocation and a deeper stack.
func (c *errorCounter) unary(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	res, err := handler(ctx, req)
	if err == nil {
		noteNames(ctx, info.FullMethod, req)
	} else if producerMethods[info.FullMethod] || isConsumer(info.FullMethod) {
		c.count(info.FullMethod, req, grpcserver.FromStatus(err, true)) // the guard has already converted err to a status
		err = countedError{err}
	}
	return res, err
}

// stream is a grpc.StreamServerInterceptor. The handlers count the failures of individual requests in a stream. A
// stream that ends because its client disconnected does not count as a failure.
func (c *errorCounter) stream(srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	err := handler(srv, ss)
	if err != nil && ss.Context().Err() == nil && producerMethods[info.FullMethod] {
		c.count(info.FullMethod, nil, grpcserver.FromStatus(err, true))
	}
	return err
}

func (c *errorCounter) count(method string, req any, err error) {
	if t, ok := req.(*streamhousev1.CommitTransactionRequest); ok {
		c.countTransaction(t, err)
		return
	}
	topic := ""
	if t, ok := req.(interface{ GetTopic() string }); ok {
		topic = t.GetTopic()
	}
	switch {
	case producerMethods[method]:
		c.broker.CountProduceError(topic, err)
	case isConsumer(method):
		c.broker.CountConsumeError(topic, grpcserver.GroupOf(req), err)
	}
}

// service wraps a service so that RPCs that fail before the interceptors run are also counted.
func (c *errorCounter) service(d grpc.ServiceDesc) *grpc.ServiceDesc {
	d.Methods = slices.Clone(d.Methods)
	for i := range d.Methods {
		method, handle := "/"+d.ServiceName+"/"+d.Methods[i].MethodName, d.Methods[i].Handler
		d.Methods[i].Handler = func(srv any, ctx context.Context, dec func(any) error, interceptor grpc.UnaryServerInterceptor) (any, error) {
			res, err := handle(srv, ctx, dec, interceptor)
			if counted, ok := err.(countedError); ok { //nolint:errorlint // the interceptor returns it unwrapped
				return res, counted.error
			}
			if err != nil {
				c.count(method, nil, errorBeforeInterceptors(err))
			}
			return res, err
		}
	}
	return &d
}

// errorBeforeInterceptors assigns a reason to the error of an RPC that failed before its request was decoded.
func errorBeforeInterceptors(err error) error {
	if info, _ := streamhousev1.FindErrorInfo(status.Convert(err)); info != nil { // admission rejected the RPC
		return grpcserver.FromStatus(err, true)
	}
	return grpcserver.FromNativeStatus(status.Convert(err))
}
