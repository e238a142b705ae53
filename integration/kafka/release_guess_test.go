package kafka_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
)

// A client may take the node for the first Kafka release that has any one of the offered versions, and then send the
// versions of that release. The node must therefore serve those, whether it offers them or not.
func TestVersionsOfTheGuessedReleaseAreServed(t *testing.T) {
	t.Parallel()
	_, addr := startSingleNode(t, nil)
	release := kversion.V4_3_0()
	for _, offered := range request(t, addr, kmsg.NewPtrApiVersionsRequest()).(*kmsg.ApiVersionsResponse).ApiKeys {
		key := kmsg.Key(offered.ApiKey)
		newest, ok := release.LookupMaxKeyVersion(offered.ApiKey)
		require.True(t, ok, key.Name())
		require.LessOrEqual(t, offered.MaxVersion, newest, "%s suggests a newer release; serve all versions of that release first", key.Name())
		// Only brokers send the later versions of the first request, and Kafka offers v6 of the second only for testing.
		if key == kmsg.AddPartitionsToTxn || key == kmsg.InitProducerID {
			continue
		}
		for version := offered.MaxVersion + 1; version <= newest; version++ {
			req := key.Request()
			req.SetVersion(version)
			if produce, ok := req.(*kmsg.ProduceRequest); ok {
				produce.Acks = -1
			}
			_, err := roundTrip(handshake(t, addr), req)
			require.NoError(t, err, "%s v%d", key.Name(), version)
		}
	}
}
