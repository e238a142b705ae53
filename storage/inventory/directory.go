package inventory

import (
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/streamhouse/streamhouse/fsm"
)

// Directory numbers the directories of a cluster in the order of their generations. The metadata stores such a number,
// so the numbering must not change.
type Directory uint32

const (
	// hashDirectories is the number of directories in generation 0.
	hashDirectories = 256
	lastDirectory   = Directory(math.MaxUint32)
)

// FirstOf returns the first directory of a generation.
func FirstOf(generation uint32) Directory {
	if generation == 0 {
		return 0
	}
	return hashDirectories - 1 + Directory(generation)
}

// Generation returns the generation to which the directory belongs.
func (d Directory) Generation() uint32 {
	return uint32(max(d, hashDirectories-1) - (hashDirectories - 1))
}

func (d Directory) prefix(clusterID string) string {
	if d < hashDirectories {
		return fmt.Sprintf("%s/%02x/", clusterID, uint32(d))
	}
	return fsm.GenerationPrefix(clusterID, d.Generation())
}

// directoryOf returns the directory of an object. It returns false if the object is in none, as a backup is.
func directoryOf(name string) (Directory, bool) {
	if generation := fsm.GenerationOf(name); generation > 0 {
		return FirstOf(generation), true
	}
	_, rest, _ := strings.Cut(name, "/")
	digits, _, _ := strings.Cut(rest, "/")
	hash, err := strconv.ParseUint(digits, 16, 8)
	return Directory(hash), err == nil && len(digits) == 2
}

// AuditProgress returns the share of the swept generations that the audit's current pass has covered.
func AuditProgress(g fsm.Generations) float64 {
	return min(float64(Directory(g.AuditNext).Generation())/float64(max(g.FirstUnswept, 1)), 1)
}
