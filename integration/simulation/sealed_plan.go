package simulation

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"
)

// CorruptPage flips a bit in one copy of a page, or removes that copy. It never touches the other copy.
const CorruptPage Kind = "corrupt-page"

const (
	// pageEntries is the size of a page in the plans that seal.
	pageEntries     = 4
	pageEntriesFlag = "page-entries"
	// sealingLead is about how long it takes until the first entries are sealed.
	sealingLead = 5 * time.Second
)

// addSealing gives two plans in three small pages and short generations, and half of those CorruptPage faults. Like
// addObjectCorruption, it uses a separate random number generator.
//
// The workload runs for lead before the rest of the plan begins, so that the faults of a short plan meet sealed
// history.
func (p *Plan) addSealing(lead time.Duration) {
	r := rand.New(rand.NewPCG(p.Seed, 42562682)) // this stream selects none of the regression seeds from before it existed
	if r.IntN(3) == 0 {
		return
	}
	p.GenerationInterval = []time.Duration{time.Second, time.Second, 2 * time.Second}[r.IntN(3)]
	p.Duration += lead
	if p.RecoverAt > 0 {
		p.RecoverAt += lead
	}
	for i := range p.Faults {
		p.Faults[i].At += lead
	}
	for range r.IntN(2) * (1 + r.IntN(3)) {
		at := sealingLead + time.Duration(r.Int64N(int64(p.Duration-sealingLead)))
		p.Faults = append(p.Faults, Fault{Kind: CorruptPage, At: at, Other: 1, Random: r.Uint64()})
	}
	slices.SortStableFunc(p.Faults, func(a, b Fault) int { return cmp.Compare(a.At, b.At) })
}

// Seals reports whether the plan makes the cluster seal its history.
func (p Plan) Seals() bool { return p.GenerationInterval > 0 }

// sealingFlags returns flags that make the nodes seal entries a few seconds after their upload.
func sealingFlags(generationInterval time.Duration) map[string]string {
	return map[string]string{"generation-interval": generationInterval.String(), pageEntriesFlag: strconv.Itoa(pageEntries)}
}
