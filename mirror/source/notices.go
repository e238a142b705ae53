package source

import (
	"fmt"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// Notices collects what a mirror reports to the operator.
type Notices []*streamhousev1.MirrorNotice

// Addf adds a notice. The name and the arguments may come from a source, so it makes them printable.
func (n *Notices) Addf(kind, name, format string, args ...any) {
	*n = append(*n, &streamhousev1.MirrorNotice{Kind: kind, Name: Printable(name), Message: Printable(fmt.Sprintf(format, args...))})
}

// Missingf is like Addf, for something that is missing here, does not work here, or could not be compared.
func (n *Notices) Missingf(kind, name, format string, args ...any) {
	n.Addf(kind, name, format, args...)
	(*n)[len(*n)-1].Incomplete = true
}

// Degradedf is like Missingf, for a gap that can be closed here after a promotion. Until then, something does not work,
// but no record, offset, schema or restriction of access is lost.
func (n *Notices) Degradedf(kind, name, format string, args ...any) {
	n.Missingf(kind, name, format, args...)
	(*n)[len(*n)-1].Lossless = true
}

// Limited returns the first limit notices of each kind. One more notice counts those of a kind that has more, and is as
// grave as the gravest of them.
func (n *Notices) Limited(limit int) (out Notices) {
	total, seen, incomplete := make(map[string]int), make(map[string]int), make(map[string]bool)
	lossy := make(map[string]bool)
	for _, notice := range *n {
		if total[notice.GetKind()]++; total[notice.GetKind()] > limit && notice.GetIncomplete() {
			incomplete[notice.GetKind()] = true
			lossy[notice.GetKind()] = lossy[notice.GetKind()] || !notice.GetLossless()
		}
	}
	for _, notice := range *n {
		kind := notice.GetKind()
		if seen[kind]++; seen[kind] <= limit {
			out = append(out, notice)
		} else if seen[kind] == limit+1 {
			out.Addf(kind, "", "only %d of %d notices are listed", limit, total[kind])
			out[len(out)-1].Incomplete, out[len(out)-1].Lossless = incomplete[kind], incomplete[kind] && !lossy[kind]
		}
	}
	return out
}
