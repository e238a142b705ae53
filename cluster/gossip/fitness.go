package gossip

import (
	"encoding/binary"

	"github.com/streamhouse/streamhouse/internal/fitness"
)

// A node's fitness is a string in its metadata, which holds uvarints:
//
//	+--------+-------+---------------+----------+-------+------------------------+
//	| faults | phase | recovers from | relapses | flags | a figure for each sign |
//	+--------+-------+---------------+----------+-------+------------------------+
//
// Version 0.5.0 ends before the sign fitness.SentKiB. Any bytes after the figures belong to later versions and are
// ignored.
const (
	flagWorried = 1 << 0
	flagStuck   = 1 << 1
	// The causes for which the node is busy take the 16 bits of the flags from busyShift on.
	busyShift = 8
)

// SetFitness broadcasts this node's fitness. It repeats an unchanged state only if that has figures, because the node
// that needs them for a comparison is likely to lose messages.
func (g *Gossip) SetFitness(s fitness.State) error {
	if s.Figures != (fitness.Figures{}) && s == g.Self().fitness {
		g.broadcastSelf()
	}
	return g.updateSelf(func(m *Member) { m.fitness = s })
}

// Fitness returns what a live node has announced about its fitness to lead.
func (g *Gossip) Fitness(nodeID string) fitness.State {
	m, _ := g.Member(nodeID)
	return m.Fitness()
}

// Fitness returns what the node has announced about its fitness to lead. Older versions announce only RejectsWrites.
func (m *Member) Fitness() fitness.State {
	s := m.fitness
	if m.RejectsWrites {
		s.Faults |= fitness.Of(fitness.WritesRejected)
	}
	return s
}

// withoutFigures removes what can change every second, and must not wake the controller.
func withoutFigures(m Member) Member {
	m.fitness.Busy, m.fitness.Worried, m.fitness.Stuck, m.fitness.Figures = 0, false, false, fitness.Figures{}
	return m
}

func encodeFitness(s *fitness.State) string {
	flags := uint32(s.Busy) << busyShift
	if s.Worried {
		flags |= flagWorried
	}
	if s.Stuck {
		flags |= flagStuck
	}
	var b []byte
	for _, v := range append([]uint32{uint32(s.Faults), uint32(s.Phase), uint32(s.RecoversFrom), uint32(s.Relapses), flags}, s.Figures[:]...) {
		b = binary.AppendUvarint(b, uint64(v))
	}
	return string(b)
}

// decodeFitness returns an unknown state for a malformed field, which is no reason to treat a node as dead.
func decodeFitness(rest []byte) fitness.State {
	field := metaDecoder{b: rest}
	d := metaDecoder{b: []byte(field.string())}
	s := fitness.State{
		Known: true, Faults: fitness.Causes(d.uvarint()), Phase: fitness.Phase(d.uvarint()), RecoversFrom: fitness.Causes(d.uvarint()),
		Relapses: uint8(d.uvarint()),
	}
	flags := d.uvarint()
	s.Worried, s.Stuck, s.Busy = flags&flagWorried != 0, flags&flagStuck != 0, fitness.Causes(flags>>busyShift)
	for sign := range s.Figures {
		if sign >= int(fitness.SentKiB) && len(d.b) == 0 {
			break
		}
		s.Figures[sign] = uint32(d.uvarint())
	}
	if d.failed {
		return fitness.State{}
	}
	return s
}
