package shard

import (
	"fmt"
	"slices"
	"sort"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

// maxForgottenRanges limits the ranges of one partition.
const maxForgottenRanges = 32

// forgottenProducers is the set of producers whose state a partition has expired or evicted. Only they may resume above
// sequence 0. The ranges are sorted and disjoint.
//
// The set never loses a member, but it gains false ones when ranges are joined. The highest forgotten id alone would be
// too coarse: each node hands out its own block of ids, so a new producer often has a lower id than an old one.
type forgottenProducers []forgottenRange

// forgottenRange holds the ids from first through last, with all epochs up to epoch.
type forgottenRange struct {
	first, last int64
	epoch       int16
}

// search returns the index of the range that contains id, or the index at which such a range belongs.
func (f forgottenProducers) search(id int64) (i int, found bool) {
	i = sort.Search(len(f), func(i int) bool { return f[i].last >= id })
	return i, i < len(f) && f[i].first <= id
}

func (f forgottenProducers) contains(id int64, epoch int16) bool {
	i, found := f.search(id)
	return found && epoch <= f[i].epoch
}

// add returns the set with one more producer. At the limit, it joins the two closest ranges, which adds the fewest ids.
func (f forgottenProducers) add(id int64, epoch int16) forgottenProducers {
	at, found := f.search(id)
	if found {
		f[at].epoch = max(f[at].epoch, epoch)
		return f
	}
	if f = slices.Insert(f, at, forgottenRange{id, id, epoch}); len(f) <= maxForgottenRanges {
		return f
	}
	k := 0
	for i := range len(f) - 1 {
		if f[i+1].first-f[i].last < f[k+1].first-f[k].last {
			k = i
		}
	}
	return slices.Replace(f, k, k+2, forgottenRange{f[k].first, f[k+1].last, max(f[k].epoch, f[k+1].epoch)})
}

func (f forgottenProducers) proto() (out []*metav1.ShardForgottenProducers) {
	for _, r := range f {
		out = append(out, &metav1.ShardForgottenProducers{FirstId: r.first, LastId: r.last, Epoch: int32(r.epoch)})
	}
	return out
}

// restoreForgotten restores the forgotten producers of a partition from a snapshot.
func (ps *producers) restoreForgotten(p *metav1.ShardPartition) error {
	id, previous := p.GetPartitionId(), int64(-1)
	for _, r := range p.GetForgottenProducers() {
		if r.GetFirstId() <= previous || r.GetLastId() < r.GetFirstId() {
			return fmt.Errorf("the forgotten producers of partition id %d are out of order", id)
		}
		ps.forgotten[id], previous = append(ps.forgotten[id], forgottenRange{r.GetFirstId(), r.GetLastId(), int16(r.GetEpoch())}), r.GetLastId()
	}
	return nil
}
