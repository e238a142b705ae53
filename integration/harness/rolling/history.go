package rolling

import (
	"fmt"
	"strings"
	"time"
)

// Partitions is the number of partitions of a group's topic. Two or three members can divide them evenly.
const Partitions = 6

// history checks the events of a journal.
type history struct {
	// faults is [Config.Faults].
	faults     bool
	partitions [Partitions]partition
	// losses counts the partitions that members have lost instead of releasing them.
	losses int
}

type partition struct {
	owner string
	// displaced is a former owner that has yet to report the loss of the partition.
	displaced string
	// reading is set if the owner has read a record since it got the partition.
	reading bool
	// next is the first offset that no member has read, and readAt is when the one before it was first read.
	next   int64
	readAt time.Time
	// pause is the longest time between the first reads of two consecutive records.
	pause     time.Duration
	committed int64
}

// add applies one line of the journal, and returns an error if it violates a guarantee.
func (h *history) add(line string) error {
	var (
		micros, offset int64
		member, event  string
		number         uint
	)
	n, _ := fmt.Sscan(line, &micros, &member, &event, &number, &offset)
	if event == "die" {
		_, cause, _ := strings.Cut(line, " die ")
		return fmt.Errorf("%s has died: %s", member, strings.TrimSpace(cause))
	}
	if n < 4 || number >= Partitions {
		return fmt.Errorf("the line %q is malformed", line)
	}
	var err error
	switch p := &h.partitions[number]; event {
	case "assign":
		err = h.assign(p, member)
	case "revoke", "lose":
		err = h.release(p, member, event == "lose")
	case "read":
		err = h.read(p, member, offset, time.UnixMicro(micros))
	case "commit":
		if offset < p.committed && !h.faults {
			err = fmt.Errorf("%s has moved the committed offset back from %d to %d", member, p.committed, offset)
		}
		p.committed = max(p.committed, offset)
	default:
		err = fmt.Errorf("the event %q is unknown", event)
	}
	if err != nil {
		return fmt.Errorf("partition %d: %w", number, err)
	}
	return nil
}

func (h *history) assign(p *partition, member string) error {
	if p.owner != "" && p.owner != member {
		if !h.faults {
			return fmt.Errorf("two owners: %s got it while %s owned it", member, p.owner)
		}
		p.displaced = p.owner
	}
	p.owner, p.reading = member, false
	return nil
}

func (h *history) release(p *partition, member string, lost bool) error {
	if lost {
		h.losses++
	}
	switch member {
	case p.owner:
		p.owner, p.reading = "", false
	case p.displaced:
		p.displaced = ""
		if !lost {
			return fmt.Errorf("two owners: %s was still in the group when another member got it", member)
		}
	}
	return nil
}

func (h *history) read(p *partition, member string, offset int64, at time.Time) error {
	switch {
	case member != p.owner && member != p.displaced:
		return fmt.Errorf("%s has read offset %d, but the owner is %q", member, offset, p.owner)
	case offset > p.next:
		return fmt.Errorf("missed records: %s has read offset %d, but no member has read %d", member, offset, p.next)
	case offset < p.committed && !h.faults:
		return fmt.Errorf("lost commit: %s has read offset %d after the commit of %d", member, offset, p.committed)
	case offset == p.next:
		if p.next > 0 {
			p.pause = max(p.pause, at.Sub(p.readAt))
		}
		p.next, p.readAt = offset+1, at
	}
	p.reading = p.reading || member == p.owner
	return nil
}
