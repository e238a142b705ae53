package history

import "slices"

// epochReport is the leader and the leader epoch of a partition in one response.
type epochReport struct {
	span
	node      string
	partition Partition
	leader    string
	epoch     int32
	final     bool
}

// EpochQuery is a request for the leaders of partitions, such as Kafka's Metadata request.
type EpochQuery struct {
	span
	node  string
	final bool
}

// LeaderEpochs records the start of a request to a node for the leaders of partitions. A node may lag behind the others,
// but its epochs must not decrease until it restarts. Unlike elsewhere, a recreated topic keeps its name, because clients
// remember epochs by name.
//
// Set final once the cluster is healthy and no longer changes. Each epoch must then have reached the highest one that any
// node has reported, even before a recovery. Otherwise, a client that remembers that epoch would ignore the leader.
func (h *History) LeaderEpochs(node string, final bool) *EpochQuery {
	h.mu.Lock()
	defer h.mu.Unlock()
	return &EpochQuery{span: h.beginLocked(), node: node, final: final}
}

// Received records one partition of the response.
func (q *EpochQuery) Received(p Partition, leader string, epoch int32) {
	h := q.h
	h.mu.Lock()
	defer h.mu.Unlock()
	h.epochs = append(h.epochs, &epochReport{span{h: h, begin: q.begin, end: h.tickLocked()}, q.node, p, leader, epoch, q.final})
}

func (c *checker) checkEpochs() {
	byPartition := make(map[Partition][]*epochReport)
	for _, e := range c.h.epochs {
		byPartition[e.partition] = append(byPartition[e.partition], e)
	}
	for _, p := range sortedPartitions(byPartition) {
		for i, e := range byPartition[p] {
			if e.begin > c.h.recoveredAt {
				c.checkEpoch(e, byPartition[p][:i])
			}
		}
	}
}

// checkEpoch compares a report with those that ended earlier.
func (c *checker) checkEpoch(e *epochReport, earlier []*epochReport) {
	for _, o := range slices.Backward(earlier) {
		binding := e.final || o.end < c.h.recoveredAt || o.node == e.node && !c.restartedBetween(e.node, o.begin, e.end)
		switch {
		case o.epoch == e.epoch && o.leader != e.leader:
			c.report(TwoLeaders, e.partition, "%s named the leader %s for epoch %d at %s, but %s named %s at %s",
				o.node, o.leader, e.epoch, c.h.timeOf(o.end), e.node, e.leader, c.h.timeOf(e.end))
			return
		case o.epoch > e.epoch && o.before(&e.span) && binding:
			c.report(EpochDecreased, e.partition, "%s reported epoch %d at %s, but %s reported %d at %s",
				o.node, o.epoch, c.h.timeOf(o.end), e.node, e.epoch, c.h.timeOf(e.end))
			return
		}
	}
}
