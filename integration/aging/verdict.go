package aging

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Resource is a quantity that must not keep growing.
type Resource struct {
	Name string
	// Noise is the largest rise that does not count as growth. It does not depend on the length of a run, so a longer run
	// finds slower leaks.
	Noise float64
}

// Samples holds the values of each resource, oldest first.
type Samples map[Resource][]float64

// minSamples gives each quarter of a run enough samples for its median to ignore an outlier.
const minSamples = 12

// Add appends a value.
func (s Samples) Add(r Resource, value float64) { s[r] = append(s[r], value) }

// Check returns an error for each resource that keeps growing.
//
// It compares the medians of the run's quarters, and ignores the first, in which caches and retention periods fill up. A
// resource keeps growing if it rises by more than its noise from the second quarter to the fourth, and if each of the two
// steps contributes a fifth of that noise. A single step, such as that of a buffer that has doubled, therefore passes.
//
// expected holds the rise per sample that a resource may have in addition, because of state that outlasts the run by design.
func (s Samples) Check(expected map[Resource]float64) error {
	var errs []error
	for _, r := range s.resources() {
		if len(s[r]) < minSamples {
			return fmt.Errorf("%s: the run took %d samples; expected at least %d", r.Name, len(s[r]), minSamples)
		}
		limit := r.Noise + expected[r]*float64(len(s[r]))/2
		switch q := quarters(s[r]); {
		case q[3] == 0:
			errs = append(errs, fmt.Errorf("%s: the samples are 0, so they measure nothing", r.Name))
		case q[3]-q[1] > limit && min(q[2]-q[1], q[3]-q[2]) > limit/5:
			errs = append(errs, fmt.Errorf("%s: grew from %.0f to %.0f and then to %.0f; expected a rise of at most %.0f", r.Name, q[1], q[2], q[3], limit))
		}
	}
	return errors.Join(errs...)
}

// String returns a table with the median of each resource in each quarter of the run.
func (s Samples) String() string {
	var b strings.Builder
	for _, r := range s.resources() {
		fmt.Fprintf(&b, "\n%-32s %10.0f", r.Name, quarters(s[r]))
	}
	return b.String()
}

func (s Samples) resources() []Resource {
	return slices.SortedFunc(maps.Keys(s), func(a, b Resource) int { return strings.Compare(a.Name, b.Name) })
}

func quarters(values []float64) (medians [4]float64) {
	for i := range medians {
		medians[i] = median(values[i*len(values)/4 : (i+1)*len(values)/4])
	}
	return medians
}

func median(values []float64) float64 {
	if len(values) == 0 {
		return 0
	}
	sorted := slices.Sorted(slices.Values(values))
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}
