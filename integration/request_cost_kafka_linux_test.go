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

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// kafkaAllowanceBytes is what a node may spend on the 100,000 elements that a Kafka request can name regardless of its
// size.
const kafkaAllowanceBytes = 28 << 20

// kafkaShapes returns the shapes of every request that a node advertises. Each list is sent in the version in which its
// elements are shortest.
func kafkaShapes(t *testing.T, addr string) (shapes []shape) {
	t.Helper()
	versions := kmsg.NewPtrApiVersionsResponse()
	require.NoError(t, versions.ReadFrom(sendPadded(callContext(t), addr, kmsg.NewPtrApiVersionsRequest(), 0)))
	for _, api := range versions.ApiKeys {
		for _, path := range listPaths(reflect.TypeOf(kmsg.RequestForKey(api.ApiKey)).Elem(), nil) {
			version, shortest := int16(0), 0
			for v := api.MaxVersion; v >= api.MinVersion && (api.ApiKey != kmsg.Produce.Int16() || v >= 3); v-- {
				if size := kafkaElementBytes(api.ApiKey, v, path, emptyElements); size > 0 && (shortest == 0 || size < shortest) {
					version, shortest = v, size
				}
			}
			if shortest == 0 {
				continue // No supported version has the list.
			}
			for _, fill := range fillings {
				encode := func(f filling) []byte { return requestWithList(api.ApiKey, version, path, f, 2).AppendTo(nil) }
				if fill == emptyElements || !slices.Equal(encode(fill), encode(emptyElements)) {
					shapes = append(shapes, kafkaShape(api.ApiKey, version, path, fill))
				}
			}
		}
	}
	return shapes
}

// kafkaElementBytes returns the size of a list's second element.
func kafkaElementBytes(key, version int16, path []string, fill filling) int {
	sizeOf := func(elements int) int { return len(requestWithList(key, version, path, fill, elements).AppendTo(nil)) }
	return sizeOf(2) - sizeOf(1)
}

func kafkaShape(key, version int16, path []string, fill filling) shape {
	name := fmt.Sprintf("%s v%d %v: %s", kmsg.NameForKey(key), version, path, fill)
	return shape{name: name, send: func(ctx context.Context, n *costNode, elements int) int {
		elementBytes := kafkaElementBytes(key, version, path, fill)
		if fill == distinctElements && elementBytes > kafkaElementBytes(key, version, path, emptyElements) {
			elementBytes += 3 // A name has up to four characters.
		}
		elements = min(elements, costRequestBytes/elementBytes)
		if sendPadded(ctx, n.kafka, requestWithList(key, version, path, fill, elements), costRequestBytes) != nil {
			return 0
		}
		return elements * 2 / 3 // The node closes the connection without naming the cost.
	}}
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

// requestWithList returns a request with a list at the end of a path. The structs on the way get their
// strings, so that the handler reaches the list.
func requestWithList(key, version int16, path []string, fill filling, elements int) kmsg.Request {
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
		if i < len(path)-1 {
			continue
		}
		fillElement(v, fill, 0)
		for filled := 1; filled < length; filled *= 2 {
			reflect.Copy(list.Slice(filled, length), list.Slice(0, filled))
		}
		for j := 1; j < length && fill == distinctElements; j++ {
			fillElement(list.Index(j), fill, j)
		}
	}
	return req
}

// fillElement sets element i of a list, or the first of its fields that is a name or a number.
func fillElement(v reflect.Value, fill filling, i int) (ok bool) {
	switch {
	case fill == emptyElements:
	case v.Kind() == reflect.String:
		v.SetString(fill.text(i))
	case v.Type() == reflect.TypeFor[*string]():
		v.Set(reflect.ValueOf(new(fill.text(i))))
	case v.Kind() == reflect.Int32:
		v.SetInt(int64(fill.number(i)))
	case v.Kind() == reflect.Struct:
		for j := 0; j < v.NumField() && !ok; j++ {
			ok = v.Field(j).CanSet() && fillElement(v.Field(j), fill, i)
		}
		return ok
	default:
		return false
	}
	return true
}

// sendPadded sends a request with at least size bytes. It returns the response without its correlation id, or nil if
// the node has closed the connection.
func sendPadded(ctx context.Context, addr string, req kmsg.Request, size int) []byte {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return []byte{} // The caller checks the node and the deadline.
	}
	defer func() { _ = conn.Close() }()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	frame := kmsg.NewRequestFormatter().AppendRequest(nil, req, 1)
	frame = append(frame, make([]byte, max(size-len(frame), 0))...)
	binary.BigEndian.PutUint32(frame, uint32(len(frame)-4))
	_, _ = conn.Write(frame) // The read fails as well.
	var length uint32
	if binary.Read(conn, binary.BigEndian, &length) != nil {
		return nil
	}
	response := make([]byte, length)
	_, _ = io.ReadFull(conn, response)
	return response[4:]
}
