package host

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/internal/events"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/internal/reason"
)

const (
	// writableCheckInterval is the interval at which the node checks whether it accepts writes.
	writableCheckInterval = time.Second
	// writableSettleTime is how long the node must accept writes continuously before it logs that it accepts them
	// again. This avoids repeated log lines from a node at its limit, which alternates between accepting and rejecting
	// writes.
	writableSettleTime = 5 * time.Second
	// storeCheckTimeout is short enough for a node to report an unreachable object store within routing.QueryTimeout.
	// busyStoreCheckTimeout also leaves time for the response to cross a full link.
	storeCheckTimeout     = routing.QueryTimeout * 3 / 4
	busyStoreCheckTimeout = routing.BusyQueryTimeout * 3 / 4
)

// Reporter describes this node for the cluster status, and logs when the node starts or stops rejecting writes.
type Reporter struct {
	// Version is the version of the binary.
	Version string
	// ObjectStore is the URL of the node's object store, without credentials.
	ObjectStore string
	// CheckWritable returns the reason why the node currently rejects writes, or nil. See Host.CheckWritable.
	CheckWritable func() error
	// Announce tells the other nodes whether this node rejects writes. Run also calls it when nothing has changed.
	Announce func(rejectsWrites bool) error
	// CheckStore returns an error if the object store is unreachable.
	CheckStore func(ctx context.Context) error
	// CertificateProblem returns why a certificate is rejected, or "". It may be nil.
	CertificateProblem func() string
	// Merges returns the state of the node's merges. It may be nil.
	Merges func() *routing.MergeReport
	// History returns the value of routing.NodeReport.History. It may be nil.
	History func() *streamhousev1.HistoryReport
	// Disk returns the usage of the node's disk. It may be nil.
	Disk func() routing.DiskUsage
	// ShardLimits returns the usage of the limits of the shards that the node leads. It may be nil.
	ShardLimits func() []routing.ShardLimit
	// LogOutputBlocked reports whether the node cannot write its log output. It may be nil.
	LogOutputBlocked func() bool
	// ConnectionProblem returns the limit at which the node rejects new clients, or "". It may be nil.
	ConnectionProblem func() string
	// ReplicaProblem returns why the node cannot open some replicas, or "". It may be nil.
	ReplicaProblem func() string
	// LinkFaults returns what fails between this node and others. It may be nil.
	LinkFaults func() []*streamhousev1.LinkFault
	// Busy returns the values of routing.NodeReport.Busy and BusiestTopic. Delayed reports whether the node has announced
	// that its work delays it. Both may be nil.
	Busy    func() (description, topic string)
	Delayed func() bool
	// HeaviestClient returns the client with the most traffic. It is called only while the node is busy, and may be nil.
	HeaviestClient func() (name, user string)
	// Events receives the changes in whether the node, whose id is NodeID, accepts writes. It may be nil.
	Events *events.Log
	NodeID string
	Logger *slog.Logger
}

// Report returns the status of this node. It takes less than routing.Router.StatusTimeout.
func (r *Reporter) Report(ctx context.Context) *routing.NodeReport {
	out := &routing.NodeReport{Version: r.Version, ObjectStore: r.ObjectStore}
	if err := r.CheckWritable(); err != nil {
		out.RejectReason, out.RejectMessage = reason.Of(err).Reason, err.Error()
	}
	if r.CertificateProblem != nil {
		out.CertificateError = r.CertificateProblem()
	}
	if r.Disk != nil {
		out.Disk = r.Disk()
	}
	if r.ShardLimits != nil {
		out.ShardLimits = r.ShardLimits()
	}
	if r.LogOutputBlocked != nil {
		out.LogOutputBlocked = r.LogOutputBlocked()
	}
	if r.ConnectionProblem != nil {
		out.ConnectionError = r.ConnectionProblem()
	}
	if r.ReplicaProblem != nil {
		out.ReplicaError = r.ReplicaProblem()
	}
	if r.LinkFaults != nil {
		out.LinkFaults = r.LinkFaults()
	}
	if r.Merges != nil {
		out.Merges = r.Merges()
	}
	if r.History != nil {
		out.History = r.History()
	}
	if r.Busy != nil {
		out.Busy, out.BusiestTopic = r.Busy()
	}
	if out.Busy != "" && r.HeaviestClient != nil {
		out.HeaviestClient, out.HeaviestClientUser = r.HeaviestClient()
	}
	timeout := storeCheckTimeout
	if r.Delayed != nil && r.Delayed() {
		timeout = busyStoreCheckTimeout
	}
	// A timeout counts as a failure of the store, so an earlier deadline of the caller only cancels the check.
	checkCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout)
	defer cancel()
	defer context.AfterFunc(ctx, cancel)()
	if err := r.CheckStore(checkCtx); err != nil {
		out.ObjectStoreError = err.Error()
	}
	return out
}

// Run logs and announces changes in whether the node accepts writes. It returns nil when ctx is done.
func (r *Reporter) Run(ctx context.Context) error {
	var start, last time.Time // when rejections were first and last seen; start is zero while writes are accepted
	for first := true; ; first = false {
		err := r.CheckWritable()
		switch {
		case err != nil && start.IsZero():
			start = time.Now()
			r.Logger.Warn("node is rejecting writes", "reason", reason.Of(err).Reason.String(), "error", err)
			r.record(events.Error, fmt.Sprintf("Node %s started to reject writes: %v.", r.NodeID, err))
			fallthrough
		case err != nil:
			last = time.Now()
		case !start.IsZero() && time.Since(last) >= writableSettleTime:
			r.Logger.Info("node is accepting writes again", "refused", last.Sub(start).Round(time.Second))
			r.record(events.Info, fmt.Sprintf("Node %s accepts writes again after %s.", r.NodeID, events.FormatDuration(last.Sub(start))))
			start = time.Time{}
		}
		// The first check may precede the creation of the shards' directory, so it cannot prove that there is space.
		if !first || err != nil {
			if err := r.Announce(!start.IsZero()); err != nil {
				r.Logger.Warn("failed to announce whether the node accepts writes; retrying", "error", err)
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(pause.Aligned(writableCheckInterval)):
		}
	}
}

func (r *Reporter) record(severity events.Severity, message string) {
	r.Events.Record(events.Event{Kind: events.KindStorage, Severity: severity, Node: r.NodeID, Message: message})
}
