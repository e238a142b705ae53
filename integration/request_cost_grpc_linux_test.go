//go:build nightly

package integration_test

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/known/emptypb"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/cluster/transport"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// paddingField is the number of a field that no message has.
const paddingField = 1000

// grpcShapes returns the shapes of all RPCs for clients and for other nodes.
func grpcShapes(t *testing.T, n *harness.Node) (shapes []shape) {
	t.Helper()
	conns := map[protoreflect.FullName]*grpc.ClientConn{
		"streamhouse.v1": n.Conn, nodev1.File_streamhouse_node_v1_node_proto.Package(): dialAsNode(t, n),
	}
	for file := range protoregistry.GlobalFiles.RangeFiles {
		conn := conns[file.Package()]
		for i := 0; conn != nil && i < file.Services().Len(); i++ {
			methods := file.Services().Get(i).Methods()
			for j := range methods.Len() {
				for _, path := range repeatablePaths(methods.Get(j).Input(), nil) {
					shapes = append(shapes, grpcShape(conn, methods.Get(j), path))
				}
			}
		}
	}
	slices.SortFunc(shapes, func(a, b shape) int { return strings.Compare(a.name, b.name) })
	return shapes
}

// dialAsNode connects to the port on which a node serves the other nodes of its cluster.
func dialAsNode(t *testing.T, n *harness.Node) *grpc.ClientConn {
	t.Helper()
	status, err := n.ClusterStatus(callContext(t))
	require.NoError(t, err)
	// A transport that only dials RPCs never calls its resolver.
	peer, err := transport.Listen(t.Context(), transport.Config{Addr: harness.FreeAddr(t), Resolver: struct{ transport.Resolver }{}})
	require.NoError(t, err)
	t.Cleanup(func() { _ = peer.Close() })
	peer.SetClusterID(status.GetClusterId())
	conn, err := grpc.NewClient("passthrough:///"+n.RaftAddr, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) { return peer.DialRPC(ctx, addr) }))
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	_, err = nodev1.NewNodeServiceClient(conn).GetReplicas(callContext(t), &nodev1.GetReplicasRequest{})
	require.NoError(t, err)
	return conn
}

// repeatablePaths returns the paths to the lists, the maps and the messages in a oneof, each of which allocates every
// time it occurs.
func repeatablePaths(m protoreflect.MessageDescriptor, above []protoreflect.FieldDescriptor) (paths [][]protoreflect.FieldDescriptor) {
	for i := range m.Fields().Len() {
		f := m.Fields().Get(i)
		path := append(slices.Clip(above), f)
		if f.Cardinality() == protoreflect.Repeated || f.Message() != nil && f.ContainingOneof() != nil {
			paths = append(paths, path)
		}
		if f.Message() != nil && !slices.Contains(above, f) {
			paths = append(paths, repeatablePaths(f.Message(), path)...)
		}
	}
	return paths
}

func appendField(b []byte, number protowire.Number, value []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(b, number, protowire.BytesType), value)
}

// encodePath encodes a request with empty elements at the end of a path. The messages on the way get their strings, so
// that the handler reaches the list.
func encodePath(path []protoreflect.FieldDescriptor, elements int) (b []byte) {
	f, siblings := path[0], path[0].ContainingMessage().Fields()
	for i := range siblings.Len() {
		if s := siblings.Get(i); s.Kind() == protoreflect.StringKind && !s.IsList() && s.ContainingOneof() == nil {
			b = appendField(b, s.Number(), []byte(costName))
		}
	}
	switch {
	case len(path) > 1:
		return appendField(b, f.Number(), encodePath(path[1:], elements))
	case f.IsPacked():
		return appendField(b, f.Number(), make([]byte, elements))
	default:
		return append(b, bytes.Repeat(appendField(nil, f.Number(), nil), elements)...)
	}
}

func grpcShape(conn *grpc.ClientConn, m protoreflect.MethodDescriptor, path []protoreflect.FieldDescriptor) shape {
	const size = costRequestBytes - 1024 // leaves capacity for the strings and the lengths
	method := fmt.Sprintf("/%s/%s", m.Parent().FullName(), m.Name())
	name := method
	for _, f := range path {
		name += " " + string(f.Name())
	}
	elementBytes := len(encodePath(path, 2)) - len(encodePath(path, 1))
	return shape{name: name, size: size, elements: size / elementBytes, send: func(ctx context.Context, elements int) bool {
		req := &emptypb.Empty{}
		req.ProtoReflect().SetUnknown(appendField(encodePath(path, elements), paddingField, make([]byte, size-elements*elementBytes)))
		if m.IsStreamingServer() { // A stream can accept a request without a response.
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, 500*time.Millisecond)
			defer cancel()
		}
		stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, method)
		var res emptypb.Empty
		if err == nil {
			_, _ = stream.SendMsg(req), stream.CloseSend() // RecvMsg returns the error.
			err = stream.RecvMsg(&res)
		}
		encoded, _ := proto.Marshal(&res) // A produce stream has the error in its response.
		return bytes.Contains(fmt.Append(encoded, err), []byte("too many elements"))
	}}
}
