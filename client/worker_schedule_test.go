package client_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/client"
)

func TestFakeQueueReadsDueTimesLikeACluster(t *testing.T) {
	testWorker(t, client.Config{}, func(t *testing.T, f *workerFixture) {
		t.Helper()
		dueAt := func(value string) client.Header {
			return client.Header{Key: client.DeliverAtHeader, Value: []byte(value)}
		}
		f.add(0, 1, dueAt(time.Now().Add(time.Hour).Format(time.RFC3339)))
		f.add(0, 1, dueAt("soon"))
		f.start(client.WorkerConfig{}, workFor(0))
		require.Empty(t, f.after(time.Second))
		require.Equal(t, client.QueueCounts{Delayed: 1}, f.counts())
		f.cluster.AdvanceQueues(time.Hour)
		require.Equal(t, accepted(1), f.after(time.Second))

		_, err := f.admin.RedriveQueue(t.Context(), "q")
		require.ErrorContains(t, err, "malformed")
		_, err = f.admin.RedriveQueueWith(t.Context(), "q", client.RedriveOptions{AllowIncomplete: true})
		require.NoError(t, err)
		require.Equal(t, accepted(2), f.after(time.Second))
	})
}
