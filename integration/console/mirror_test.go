package console

import (
	"fmt"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streamhouse/streamhouse/integration/harness"
)

// handleMirrorSource registers the steps that start and change the source of a mirror.
func handleMirrorSource(t *testing.T, ctl *control) {
	t.Helper()
	source := sync.OnceValue(func() *harness.MirrorSource {
		s := harness.StartMirrorSource(t)
		s.CreateTopic("invoices", 1, nil)
		s.CreateTopic("visits", 1, nil)
		for i := range 50 { // By name, they push visits off the first page, but not orders, which later tests need.
			s.CreateTopic(fmt.Sprintf("report-%02d", i), 1, nil)
		}
		return s
	})
	ctl.handle("/source", func() any {
		s := source()
		return map[string]string{"url": s.Nodes[0].URL(""), "grpc": s.Nodes[0].GRPCAddr, "kafka": s.KafkaAddrs[0]}
	})
	ctl.handle("/source/trim", func() any {
		cl, err := kgo.NewClient(kgo.SeedBrokers(source().KafkaAddrs...))
		require.NoError(t, err)
		defer cl.Close()
		deleted, err := kadm.NewClient(cl).DeleteRecords(t.Context(), kadm.OffsetsList{{Topic: "visits", At: 5}}.Offsets())
		require.NoError(t, err)
		require.NoError(t, deleted.Error())
		return nil
	})
}
