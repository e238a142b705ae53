package node

import (
	"log/slog"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/streamhouse/streamhouse/internal/cgroup"
	"github.com/streamhouse/streamhouse/node/config"
)

// HeapLimit returns how much of a container's memory the Go runtime may use. The rest is for the binary, the kernel's
// socket buffers and the page cache that a write needs.
func HeapLimit(containerBytes int64) int64 { return containerBytes / 10 * 9 }

// warnIfMemoryIsShort warns if the settings allow more memory than the container has. It is no error, because a node
// reaches the sum of its limits only under load.
func warnIfMemoryIsShort(cfg *config.Config, containerBytes int64, log *slog.Logger) {
	if containerBytes > 0 && cfg.MaxHeapBytes() > HeapLimit(containerBytes) {
		log.Warn("the settings allow more memory than the container's limit, so the kernel may kill the node under load; raise the limit, "+
			"or lower --cache-bytes, --tail-bytes, --upload-bytes, --upload-memory, --merge-memory and --max-inflight-bytes",
			"max_heap_bytes", cfg.MaxHeapBytes(), "memory_limit_bytes", containerBytes)
	}
}

func registerMemoryLimit(reg prometheus.Registerer) {
	promauto.With(reg).NewGaugeFunc(prometheus.GaugeOpts{
		Name: "streamhouse_memory_limit_bytes", Help: "Memory limit of the node's container, in bytes. It is 0 if there is none.",
	}, func() float64 { return float64(cgroup.Self().MemoryLimit()) })
}
