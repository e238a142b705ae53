package node

import (
	"context"

	"github.com/streamhouse/streamhouse/shard/history"
	"github.com/streamhouse/streamhouse/storage/page"
)

// startPages creates the cache through which all readers resolve sealed history. It stops after them. It also
// creates the scrubber, which keeps the findings of those readers until it runs.
func (n *Node) startPages(_ context.Context, st *stack) error {
	if err := n.newScrubber(); err != nil {
		return err
	}
	n.pages = page.NewCache(n.bucket, n.reportCorrupt)
	st.push("page cache", func() error { n.pages.Close(); return nil })
	return nil
}

// reportCorrupt passes an object or a page to the scrubber.
func (n *Node) reportCorrupt(name string) { n.scrubber.ReportCorrupt(name) }

func (n *Node) historyEditor() history.Editor {
	return history.Editor{Metadata: n.group, Bucket: n.bucket}
}

func (n *Node) newKeeper() *history.Keeper {
	return history.New(history.Config{
		Editor: n.historyEditor(), Policy: n.mergePolicy(), PageEntries: n.cfg.PageEntries, OnDamaged: n.reportCorrupt,
		Logger: n.log, Registerer: n.reg,
	})
}

// reportMissing passes a finding of the audit to the scrubber. Only a sealed segment comes with a partition id.
func (n *Node) reportMissing(name string, partitionID uint64, offset int64) {
	if partitionID == 0 {
		n.reportCorrupt(name)
		return
	}
	n.scrubber.ReportSealed(name, partitionID, offset)
}
