//go:build nightly

package integration_test

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"reflect"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// kafkaAllowanceBytes is what a node may spend on the 100,000 elements that a Kafka request can name regardless of its
// size.
const kafkaAllowanceBytes = 100_000 << 10

// kafkaShapes returns the shapes of every request that a node advertises. Each list is sent in the version in which its
// elements are shortest.
func kafkaShapes(t *testing.T, addr string) (shapes []shape) {
	t.Helper()
	versions := kmsg.NewPtrApiVersionsResponse()
	require.NoError(t, versions.ReadFrom(sendPadded(callContext(t), t, addr, kmsg.NewPtrApiVersionsRequest(), 0)))
	for _, api := range versions.ApiKeys {
		for _, path := range listPaths(reflect.TypeOf(kmsg.RequestForKey(api.ApiKey)).Elem(), nil) {
			version, shortest := int16(0), 0
			for v := api.MaxVersion; v >= api.MinVersion && (api.ApiKey != kmsg.Produce.Int16() || v >= 3); v-- {
				sizeOf := func(elements int) int { return len(requestWithList(api.ApiKey, v, path, elements).AppendTo(nil)) }
				if size := sizeOf(2) - sizeOf(1); size > 0 && (shortest == 0 || size < shortest) {
					version, shortest = v, size
				}
			}
			if shortest == 0 {
				continue // No supported version has the list.
			}
			shapes = append(shapes, shape{
				name: fmt.Sprintf("%s v%d %v", kmsg.NameForKey(api.ApiKey), version, path),
				size: costRequestBytes, elements: costRequestBytes / shortest, allowance: kafkaAllowanceBytes,
				send: func(ctx context.Context, elements int) bool {
					return sendPadded(ctx, t, addr, requestWithList(api.ApiKey, version, path, elements), costRequestBytes) == nil
				},
			})
		}
	}
	return shapes
}

// listPaths returns the paths to the lists in a struct, as the names of fields.
func listPaths(t reflect.Type, above []string) (paths [][]string) {
	for f := range t.Fields() {
		if f.Type.Kind() != reflect.Slice || f.Type.Elem().Kind() == reflect.Uint8 {
			continue
		}
		path := append(slices.Clip(above), f.Name)
		if paths = append(paths, path); f.Type.Elem().Kind() == reflect.Struct {
			paths = append(paths, listPaths(f.Type.Elem(), path)...)
		}
	}
	return paths
}

// requestWithList returns a request with default elements at the end of a path. The structs on the way get their
// strings, so that the handler reaches the list.
func requestWithList(key, version int16, path []string, elements int) kmsg.Request {
	req := kmsg.RequestForKey(key)
	req.SetVersion(version)
	if produce, ok := req.(*kmsg.ProduceRequest); ok {
		produce.Acks = -1 // Otherwise there is no response.
	}
	v := reflect.ValueOf(req).Elem()
	for i, name := range path {
		for _, field := range v.Fields() {
			if field.Kind() == reflect.String {
				field.SetString(costName)
			}
		}
		list, length := v.FieldByName(name), 1
		if i == len(path)-1 {
			length = max(elements, 1)
		}
		list.Set(reflect.MakeSlice(list.Type(), length, length))
		v = list.Index(0)
		if first, ok := reflect.TypeAssert[interface{ Default() }](v.Addr()); ok {
			first.Default()
		}
		for filled := 1; filled < length; filled *= 2 {
			reflect.Copy(list.Slice(filled, length), list.Slice(0, filled))
		}
	}
	return req
}

// sendPadded sends a request with at least size bytes. It returns the response without its correlation id, or nil if
// the node has closed the connection.
func sendPadded(ctx context.Context, t *testing.T, addr string, req kmsg.Request, size int) []byte {
	t.Helper()
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	require.NoError(t, err)
	defer func() { _ = conn.Close() }()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	frame := kmsg.NewRequestFormatter().AppendRequest(nil, req, 1)
	frame = append(frame, make([]byte, max(size-len(frame), 0))...)
	binary.BigEndian.PutUint32(frame, uint32(len(frame)-4))
	_, err = conn.Write(frame)
	require.NoError(t, err)
	var length uint32
	if binary.Read(conn, binary.BigEndian, &length) != nil {
		if !assert.NoError(t, ctx.Err(), "no response to %s", kmsg.NameForKey(req.Key())) {
			return []byte{}
		}
		return nil
	}
	response := make([]byte, length)
	_, err = io.ReadFull(conn, response)
	require.NoError(t, err)
	return response[4:]
}
