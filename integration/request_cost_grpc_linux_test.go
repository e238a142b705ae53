package integration_test

import (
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
func grpcShapes() (shapes []shape) {
	for file := range protoregistry.GlobalFiles.RangeFiles {
		for i := 0; (file.Package() == "streamhouse.v1" || isNodeFile(file)) && i < file.Services().Len(); i++ {
			methods := file.Services().Get(i).Methods()
			for j := range methods.Len() {
				for _, path := range repeatablePaths(methods.Get(j).Input(), nil) {
					for _, fill := range fillings {
						last := path[len(path)-1]
						if fill == emptyElements || last.Cardinality() == protoreflect.Repeated && hasContent(last) {
							shapes = append(shapes, grpcShape(methods.Get(j), path, fill))
						}
					}
				}
			}
		}
	}
	slices.SortFunc(shapes, func(a, b shape) int { return strings.Compare(a.name, b.name) })
	return shapes
}

func isNodeFile(file protoreflect.FileDescriptor) bool {
	return file.Package() == nodev1.File_streamhouse_node_v1_node_proto.Package()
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

// sampledField is a field of the charts that has a series.
const sampledField = "led_partitions"

// appendScalar appends a string, or a number that identifies something, for element i. It omits any other field.
func appendScalar(b []byte, f protoreflect.FieldDescriptor, fill filling, i int) []byte {
	name := strings.TrimSuffix(string(f.Name()), "s")
	switch {
	case fill == emptyElements:
	case f.Kind() == protoreflect.StringKind && name == "field" && fill == existingElements:
		return appendField(b, f.Number(), []byte(sampledField))
	case f.Kind() == protoreflect.StringKind:
		return appendField(b, f.Number(), []byte(fill.text(i)))
	case f.Kind() == protoreflect.MessageKind || f.Kind() == protoreflect.BytesKind:
	case slices.Contains([]string{"id", "partition_id", "step_tick", "point"}, name):
		return protowire.AppendVarint(protowire.AppendTag(b, f.Number(), protowire.VarintType), fill.number(i)+1)
	case fill == distinctElements && (name == "partition" || name == "key"):
		return protowire.AppendVarint(protowire.AppendTag(b, f.Number(), protowire.VarintType), fill.number(i))
	}
	return b
}

// scalars encodes the single fields of a message for element i. It stops after the first one that is not empty if short
// is set.
func scalars(m protoreflect.MessageDescriptor, fill filling, i int, short bool) (b []byte) {
	for j := 0; j < m.Fields().Len() && (!short || len(b) == 0); j++ {
		if f := m.Fields().Get(j); !f.IsList() && f.ContainingOneof() == nil {
			b = appendScalar(b, f, fill, i)
		}
	}
	return b
}

// hasContent reports whether the elements of a list depend on the filling.
func hasContent(f protoreflect.FieldDescriptor) bool {
	return f.Message() == nil || len(scalars(f.Message(), distinctElements, 0, true)) > 0
}

// encodeList encodes as many elements as fit into size bytes, up to limit.
func encodeList(f protoreflect.FieldDescriptor, fill filling, limit, size int) (b []byte, elements int) {
	var element []byte
	for ; elements < limit; elements++ {
		switch {
		case elements > 0 && fill != distinctElements:
		case f.IsPacked() && f.Name() == "partition_ids" && fill != emptyElements:
			element = protowire.AppendVarint(element[:0], fill.number(elements)+1)
		case f.IsPacked():
			element = protowire.AppendVarint(element[:0], fill.number(elements))
		case f.Message() != nil:
			element = appendField(element[:0], f.Number(), scalars(f.Message(), fill, elements, true))
		case f.Kind() == protoreflect.StringKind && fill != emptyElements:
			element = appendScalar(element[:0], f, fill, elements)
		default:
			element = appendField(element[:0], f.Number(), []byte(fill.text(elements)))
		}
		if len(b)+len(element) > size {
			break
		}
		b = append(b, element...)
	}
	if f.IsPacked() {
		b = appendField(nil, f.Number(), b)
	}
	return b, elements
}

func grpcShape(m protoreflect.MethodDescriptor, path []protoreflect.FieldDescriptor, fill filling) shape {
	const size = costRequestBytes - 1024 // leaves capacity for the messages around the list
	name := string(m.Name())
	if isNodeFile(m.ParentFile()) {
		name = "node " + name
	}
	for _, f := range path {
		name += " " + string(f.Name())
	}
	return shape{name: fmt.Sprint(name, ": ", fill), send: func(ctx context.Context, n *costNode, elements int) int {
		encoded, elements := encodeList(path[len(path)-1], fill, elements, size)
		padding := make([]byte, max(size-len(encoded), 0))
		// The messages around the list name what exists, so that the handler reaches the list.
		for i, f := range slices.Backward(path) {
			if i < len(path)-1 {
				encoded = appendField(nil, f.Number(), encoded)
			}
			encoded = append(scalars(f.ContainingMessage(), existingElements, 0, false), encoded...)
		}
		req, res, conn := &emptypb.Empty{}, &emptypb.Empty{}, n.Conn
		req.ProtoReflect().SetUnknown(appendField(encoded, paddingField, padding))
		if isNodeFile(m.ParentFile()) {
			conn = n.peer
		}
		timeout := time.Minute
		if m.IsStreamingServer() { // A stream can accept a request without a response.
			timeout = time.Second
		}
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		method := fmt.Sprintf("/%s/%s", m.Parent().FullName(), m.Name())
		stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, method)
		if err == nil {
			_, _ = stream.SendMsg(req), stream.CloseSend() // RecvMsg returns the error.
			err = stream.RecvMsg(res)
		}
		// A produce stream has the error in its response.
		return affordableElements(fmt.Append(res.ProtoReflect().GetUnknown(), err), elements)
	}}
}
