package avro

import "fmt"

// linker replaces the forward references of one text, and computes what readers of payloads need to know about each type.
type linker struct {
	types map[string]*node
	// forward receives the fields whose type is a forward reference.
	forward map[*field]bool
}

// link returns the type that n stands for.
func (l *linker) link(n *node) (*node, error) {
	if n.kind == kindForward {
		target := l.types[n.name.full]
		if target == nil {
			return nil, fmt.Errorf("the type %s is not defined in the schema or its references", quote(n.name.full))
		}
		n = target
	}
	var err error
	switch n.kind {
	case kindArray, kindMap:
		n.element, err = l.link(n.element)
	case kindUnion:
		err = l.linkUnion(n)
	case kindRecord:
		err = l.linkRecord(n)
	default:
	}
	return n, err
}

func (l *linker) linkRecord(n *node) error {
	if n.linked {
		return nil
	}
	n.linked = true
	for _, f := range n.fields {
		if f.typ.kind == kindForward {
			l.forward[f] = true
		}
		var err error
		if f.typ, err = l.link(f.typ); err != nil {
			return inField(err, f.name)
		}
		// A record that is still being linked counts as not empty. It contains itself, so it either has a union, an array
		// or a map, or it has no finite value.
		if !f.typ.empty {
			n.stored = append(n.stored, f)
		}
	}
	n.empty = len(n.stored) == 0
	return nil
}

func (l *linker) linkUnion(n *node) error {
	n.index = make(map[string]int, len(n.branches))
	var counts [jsonObject + 1]int
	for i := range n.branches {
		branch, err := l.link(n.branches[i])
		if err != nil {
			return err
		}
		if _, ok := n.index[branch.label()]; ok {
			return fmt.Errorf("a union contains %s twice", quote(branch.label()))
		}
		n.branches[i], n.index[branch.label()] = branch, i
		counts[branch.jsonKind()]++
	}
	n.ambiguous = make([]bool, len(n.branches))
	for i, branch := range n.branches {
		n.ambiguous[i] = counts[branch.jsonKind()] > 1
		if len(branch.fields) == 1 {
			// The record could be mistaken for an object that names a branch.
			if _, ok := n.index[branch.fields[0].name]; ok {
				n.ambiguous[i] = true
			}
		}
	}
	return nil
}
