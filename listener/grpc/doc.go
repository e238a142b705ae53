// Package grpc is the gRPC listener for clients. It translates protobuf requests into calls to the broker, and counts
// failed requests. It makes no decisions about topics, records or groups.
package grpc
