package node

import (
	"context"

	"github.com/streamhouse/streamhouse/shard/history"
	"github.com/streamhouse/streamhouse/storage/page"
)

// startPages creates the cache through which all readers resolve sealed history. It stops after them.
func (n *Node) startPages(_ context.Context, st *stack) error {
	n.pages = page.NewCache(n.bucket, n.reportCorrupt)
	st.push("page cache", func() error { n.pages.Close(); return nil })
	return nil
}

// reportCorrupt passes an object or a page to the scrubber. The readers of a node that is starting may run before that.
func (n *Node) reportCorrupt(name string) {
	if n.serving.Load() {
		n.scrubber.ReportCorrupt(name)
	}
}

func (n *Node) historyEditor() history.Editor {
	return history.Editor{Metadata: n.group, Bucket: n.bucket}
}

func (n *Node) newKeeper() *history.Keeper {
	return history.New(history.Config{
		Editor: n.historyEditor(), Policy: n.mergePolicy(), PageEntries: n.cfg.PageEntries, OnDamaged: n.reportCorrupt,
		Logger: n.log, Registerer: n.reg,
	})
}

// reportMissing passes a finding of the audit to the scrubber.
func (n *Node) reportMissing(name string, _ uint64, _ int64) { n.reportCorrupt(name) }
