package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/broker/routing"
)

// javaSoftwareName is the name that the Java client sends in ApiVersions since release 2.4.
const javaSoftwareName = "apache-kafka-java"

// electionWait decides whether the Metadata requests of a connection wait for an election.
//
// Most do, because a client is slow to repeat a request that has found no leader: librdkafka takes up to a second, and
// franz-go five seconds. But responses are ordered, so the wait also delays the connection's writes to healthy partitions. A
// Java producer repeats the request every 100 ms, so it does not wait on a connection that carries its writes.
//
// Only the connection's reader uses it.
type electionWait struct{ java, hasProduced bool }

// observe inspects a request, and returns the context for its handler.
func (w *electionWait) observe(ctx context.Context, req kmsg.Request) context.Context {
	switch r := req.(type) {
	case *kmsg.ApiVersionsRequest:
		w.java = r.ClientSoftwareName == javaSoftwareName
	case *kmsg.ProduceRequest:
		w.hasProduced = true
	case *kmsg.MetadataRequest:
		if w.java && w.hasProduced {
			return routing.ForPollingClient(ctx)
		}
	}
	return ctx
}
