package node

import (
	"cmp"
	"context"
	"io"
	"os"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/streamhouse/streamhouse/observability"
)

// openAudit sets the logger of the audit log.
func (n *Node) openAudit(ctx context.Context, st *stack) error {
	if n.cfg.AuditFile == "" {
		return nil
	}
	f, err := os.OpenFile(n.cfg.AuditFile, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	st.push("audit file", f.Close)
	if n.audit, err = observability.NewBufferedLogger(fallbackWriter{f, n.logger.Output}, "json", "info", n.cfg.NodeID); err != nil {
		return err
	}
	n.audit.AwaitLines()
	st.push("audit buffer", serve(ctx, "audit buffer", n.fatal, n.audit.Run).stop)
	return nil
}

// fallbackWriter writes a line to secondary if writing it to primary fails, for example because the disk is full.
type fallbackWriter struct {
	primary   io.Writer
	secondary *observability.Output
}

// Write implements io.Writer. It fails if secondary is blocked or full, so that secondary never drops the line.
func (f fallbackWriter) Write(line []byte) (int, error) {
	n, err := f.primary.Write(line)
	if err == nil || f.secondary.Err() != nil || f.secondary.Full() {
		return n, err
	}
	return f.secondary.Reserve().Write(line)
}

// auditErr returns an error while the audit log's output hangs, or neither the audit file nor its fallback accepts
// lines. Without an audit file, failed writes do not count, because a node may run with a closed stderr permanently.
func (n *Node) auditErr() error {
	if n.audit == n.logger {
		return n.audit.Output.Stalled()
	}
	return cmp.Or(n.audit.Output.Stalled(), n.audit.Output.Failed())
}

// logOutputBlocked reports whether the node cannot write its log or its audit file.
func (n *Node) logOutputBlocked() bool {
	return n.logger.Output.Err() != nil || n.audit.Output.Err() != nil
}

func (n *Node) registerLogMetrics() {
	f := promauto.With(n.reg)
	f.NewCounterFunc(prometheus.CounterOpts{
		Name: "streamhouse_log_lines_dropped_total", Help: "Total number of log lines dropped because stderr or the audit file did not accept them in time.",
	}, func() float64 {
		dropped := n.logger.Output.Dropped()
		if n.audit != n.logger {
			dropped += n.audit.Output.Dropped()
		}
		return float64(dropped)
	})
	f.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "streamhouse_log_output_blocked", Help: "Whether the node cannot write to stderr or to its audit file (1 if it cannot, otherwise 0).",
	}, func() float64 {
		if n.logOutputBlocked() {
			return 1
		}
		return 0
	})
}
