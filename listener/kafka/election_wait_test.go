package kafka

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestMetadataWaitsForElectionExceptForJavaProducer(t *testing.T) {
	const election = 700 * time.Millisecond
	for name, tt := range map[string]struct {
		software        string
		produces, waits bool
	}{
		"Java producer":              {software: "apache-kafka-java", produces: true},
		"Java client without writes": {software: "apache-kafka-java", waits: true},
		"librdkafka producer":        {software: "librdkafka", produces: true, waits: true},
		"old producer":               {produces: true, waits: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newPipeFixture(t)
				f.Meta.CreateTopic(t, "t", 2, nil)
				c, s := f.connect(t, false), f.Shards[1]
				if tt.software != "" {
					versions := &kmsg.ApiVersionsRequest{Version: 3, ClientSoftwareName: tt.software, ClientSoftwareVersion: "1"}
					require.Zero(t, roundTrip(t, c, versions, &kmsg.ApiVersionsResponse{}).ErrorCode)
				}
				if tt.produces {
					require.Zero(t, produceBatch(t, c, 9, sequencedBatch(t, 0)).ErrorCode)
				}
				f.Peers["n2"].SetDown(true)
				s.Set(func() { s.LeaderID = "n2/r" })
				started := time.Now()
				defer time.AfterFunc(election, func() { s.Set(func() { s.LeaderID = "n3/r" }) }).Stop()

				req := &kmsg.MetadataRequest{Version: 9, Topics: []kmsg.MetadataRequestTopic{{Topic: new("t")}}}
				partitions := roundTrip(t, c, req, &kmsg.MetadataResponse{}).Topics[0].Partitions
				require.EqualValues(t, 1, partitions[0].Leader)
				if tt.waits {
					require.EqualValues(t, 3, partitions[1].Leader)
					require.Less(t, time.Since(started), election+20*time.Millisecond)
					return
				}
				require.Equal(t, codeLeaderNotAvailable, partitions[1].ErrorCode)
				require.EqualValues(t, -1, partitions[1].LeaderEpoch, "with an unchanged epoch, the client would back off exponentially")
				require.Less(t, time.Since(started), election/4)
			})
		})
	}
}
