package simulation

// expiredRewrites is the event that a partition was seen without the records behind a waiting job. The checks of the
// ledger and of the queues then prove that no such job was among them.
const expiredRewrites = "expiries around waiting jobs"

// countExpiries counts the expiries that have been rewritten since the last call. seen has the time of the last one in
// each partition.
func (x *queueRun) countExpiries(seen map[uint64]int64) {
	view := x.c.Metadata()
	for t := range view.Topics() {
		for p := range view.PartitionsOf(t) {
			if e := p.Expiry; e != nil && len(e.Pending) == 0 && e.LastMs != seen[p.ID] {
				seen[p.ID] = e.LastMs
				x.mover.add(expiredRewrites, 1)
			}
		}
	}
}
