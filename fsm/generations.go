package fsm

import (
	"strconv"
	"strings"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

// The name of an object includes its generation, so that recent objects can be listed without the history. A generation
// passes through three states:
//
//   - The newest two are open. Writers use the newest one, and the other is for the uploads that are in flight.
//   - An older one is closed. None of its objects can enter the manifest any more, whatever the writer's clock says.
//   - A closed one is swept once the janitor has examined its orphans. From then on, only the audit lists it.
//
// The names from below FeatureLevelHistory are generation 0.

func init() {
	declare((*mutation).openGeneration, commandRules{level: FeatureLevelHistory})
	declare((*mutation).sweepGenerations, commandRules{level: FeatureLevelHistory})
	declare((*mutation).noteAudit, commandRules{level: FeatureLevelHistory})
}

// Generations describes the generations of a cluster's objects. It is zero below FeatureLevelHistory.
type Generations struct {
	// Newest is the generation of new objects. OpenedMs is when it was opened, or 0 if that is unknown.
	Newest   uint32
	OpenedMs int64
	// FirstUnswept is the oldest generation that is not swept.
	FirstUnswept uint32
	// AuditNext is the directory at which the audit resumes; see package inventory. AuditSkipped is set if its current
	// pass has skipped a page.
	AuditNext    uint32
	AuditSkipped bool
	// AuditEndedMs is when the audit last finished a pass, and AuditedMs when it last finished one that skipped nothing.
	// They are 0 until then.
	AuditEndedMs, AuditedMs int64
}

// FirstOpen returns the oldest generation that accepts new objects.
func (g Generations) FirstOpen() uint32 { return max(g.Newest, 1) - 1 }

// Closed reports whether the generation of an object is closed.
func (g Generations) Closed(name string) bool { return GenerationOf(name) < g.FirstOpen() }

// Swept reports whether the generation of an object is swept.
func (g Generations) Swept(name string) bool { return GenerationOf(name) < g.FirstUnswept }

// Generations returns the state of the generations.
func (v *View) Generations() Generations { return v.generations }

// GenerationPrefix returns the prefix of the names in a generation above 0.
func GenerationPrefix(clusterID string, generation uint32) string {
	return clusterID + "/g" + strconv.FormatUint(uint64(generation), 10) + "/"
}

// GenerationOf returns the generation in the name of an object, or 0 if the name has none.
func GenerationOf(name string) uint32 {
	_, rest, _ := strings.Cut(name, "/")
	directory, _, _ := strings.Cut(rest, "/")
	digits, ok := strings.CutPrefix(directory, "g")
	if !ok {
		return 0
	}
	generation, err := strconv.ParseUint(digits, 10, 32)
	if err != nil {
		return 0
	}
	return uint32(generation)
}

// HasUnsweptObjects reports whether the manifest has an object that waits for its generation to be swept. An idle
// cluster needs no new generations once there is none.
func (v *View) HasUnsweptObjects() bool {
	for generation := v.generations.FirstUnswept; generation <= v.generations.Newest; generation++ {
		from := "" // The names of generation 0 sort first.
		if generation > 0 {
			from = GenerationPrefix(v.clusterID, generation)
		}
		for name := range v.objects.From(from) {
			if GenerationOf(name) != generation {
				break
			}
			if !IsLost(name) {
				return true
			}
		}
	}
	return false
}

func (m *mutation) openGeneration(c *metav1.OpenGeneration) *Rejection {
	switch g := &m.generations; {
	case c.GetGeneration() <= g.Newest: // a retry
	case c.GetGeneration() == g.Newest+1:
		g.Newest, g.OpenedMs = c.GetGeneration(), c.GetTimeMs()
	default:
		return invalid("generation", "got %d; must not be above %d", c.GetGeneration(), g.Newest+1)
	}
	return nil
}

func (m *mutation) sweepGenerations(c *metav1.SweepGenerations) *Rejection {
	if c.GetEnd() > m.generations.FirstOpen() {
		return invalid("end", "got %d, but generation %d is still open", c.GetEnd(), m.generations.FirstOpen())
	}
	m.generations.FirstUnswept = max(m.generations.FirstUnswept, c.GetEnd())
	return nil
}

func (m *mutation) noteAudit(c *metav1.NoteAudit) *Rejection {
	g, ended := &m.generations, c.GetNextDirectory() == 0
	g.AuditNext, g.AuditSkipped = c.GetNextDirectory(), c.GetSkipped() && !ended
	if ended {
		g.AuditEndedMs = c.GetTimeMs()
	}
	if ended && !c.GetSkipped() {
		g.AuditedMs = c.GetTimeMs()
	}
	return nil
}

// checkOpen rejects an object of a closed generation. The retry of a commit that has succeeded is exempt, unless some
// of the object's segments are sealed. They would not be found, and would count as dead bytes.
func (v *View) checkOpen(field, name string) *Rejection {
	if v.generations.Closed(name) && (!v.ObjectListed(name) || v.ObjectHasSealed(name)) {
		return invalid(field, "object %s belongs to generation %d, but the oldest open generation is %d",
			name, GenerationOf(name), v.generations.FirstOpen())
	}
	return nil
}

func (g Generations) proto() *metav1.Generations {
	if g == (Generations{}) {
		return nil
	}
	return &metav1.Generations{
		Newest: g.Newest, OpenedMs: g.OpenedMs, FirstUnswept: g.FirstUnswept,
		AuditNext: g.AuditNext, AuditSkipped: g.AuditSkipped, AuditEndedMs: g.AuditEndedMs, AuditedMs: g.AuditedMs,
	}
}

func newGenerations(g *metav1.Generations) Generations {
	return Generations{
		Newest: g.GetNewest(), OpenedMs: g.GetOpenedMs(), FirstUnswept: g.GetFirstUnswept(),
		AuditNext: g.GetAuditNext(), AuditSkipped: g.GetAuditSkipped(), AuditEndedMs: g.GetAuditEndedMs(), AuditedMs: g.GetAuditedMs(),
	}
}
