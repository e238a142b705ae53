package history

import "slices"

// inventory compares the manifest with the bucket at one instant.
type inventory struct {
	at             int64
	listed, stored []string
}

// bucketLocation is the location of the violations that concern objects.
var bucketLocation = Partition{Topic: "bucket", Number: -1}

// Inventory records which objects the manifest lists and which the bucket stores. Call it repeatedly after the faults
// have ended. Every listed object must be stored, and no object may stay unlisted for longer than UnlistedLimit.
func (h *History) Inventory(listed, stored []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.inventories = append(h.inventories, inventory{h.tickLocked(), listed, stored})
}

func (c *checker) checkObjects() {
	unlistedSince, reported := make(map[string]int64), make(map[string]bool)
	report := func(k Kind, name, format string, args ...any) {
		if !reported[name] {
			reported[name] = true
			c.report(k, bucketLocation, format, args...)
		}
	}
	for _, inv := range c.h.inventories {
		now := c.h.timeOf(inv.at)
		for _, name := range inv.listed {
			delete(unlistedSince, name)
			if !slices.Contains(inv.stored, name) {
				report(ObjectMissing, name, "the manifest lists %s at %s, but the bucket does not have it", name, now)
			}
		}
		for _, name := range inv.stored {
			switch since, known := unlistedSince[name]; {
			case slices.Contains(inv.listed, name):
			case !known:
				unlistedSince[name] = inv.at
			case now-c.h.timeOf(since) > c.h.UnlistedLimit:
				report(ObjectLeaked, name, "the manifest has not listed %s since %s, but the bucket still has it at %s", name, c.h.timeOf(since), now)
			}
		}
	}
}
