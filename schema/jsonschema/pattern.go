package jsonschema

import (
	"errors"
	"fmt"
	"regexp"
	"regexp/syntax"
	"strings"
	"sync"
	"unicode/utf8"

	patterns "github.com/streamhouse/streamhouse/internal/pattern"
)

// maxPatternCost limits the patterns of a schema together. The unit is about one instruction of a compiled pattern.
const maxPatternCost = 200_000

// pattern is a regular expression of a schema.
type pattern struct {
	source string
	// program is nil if the pattern cannot be matched, and problem then says why.
	program  *syntax.Prog
	anchored bool
	problem  string
	// malformed is set if no dialect of regular expressions accepts the source.
	malformed bool
	// prefix starts every string that matches.
	prefix string
}

var (
	escapeSequence = regexp.MustCompile(`\\(u[0-9a-fA-F]{4}|u\{[0-9a-fA-F]+\}|p\{(?:Script|sc|General_Category|gc)=|.)`)
	caseFolding    = regexp.MustCompile(`\(\?[a-zA-Z-]*i`)
)

// translateEscape rewrites an escape sequence of ECMAScript that Go spells differently.
func translateEscape(sequence string) string {
	switch {
	case strings.HasPrefix(sequence, `\u{`):
		return `\x` + sequence[2:]
	case strings.HasPrefix(sequence, `\u`) && len(sequence) > 2:
		return `\x{` + sequence[2:] + `}`
	case strings.HasPrefix(sequence, `\p{`):
		return `\p{`
	}
	return sequence
}

// compilePattern compiles source, and subtracts its cost from budget.
func compilePattern(source string, budget *int) *pattern {
	p := &pattern{source: source, problem: "the patterns of the schema are too large"}
	// Unicode classes and case-insensitive ranges are expensive to parse, so they are charged beforehand.
	*budget -= len(source) + 200*(strings.Count(source, `\p`)+strings.Count(source, `\P`))
	if *budget >= 0 && caseFolding.MatchString(source) {
		*budget -= 2000 * strings.Count(source, "-")
	}
	if *budget < 0 {
		return p
	}
	tree, err := parsePattern(escapeSequence.ReplaceAllStringFunc(source, translateEscape))
	if err != nil {
		p.problem = "it uses look-around, a backreference or other unsupported syntax"
		if e, ok := errors.AsType[*syntax.Error](err); ok && isMalformed(e.Code, source) {
			p.problem, p.malformed = e.Code.String(), true
		} else if ok && e.Code == syntax.ErrInvalidRepeatSize {
			p.problem = "a repeat count is invalid or too large"
		}
		return p
	}
	if *budget -= patterns.Instructions(tree); *budget < 0 {
		return p
	}
	if p.program, err = syntax.Compile(tree.Simplify()); err != nil {
		p.program, p.problem = nil, err.Error()
		return p
	}
	p.problem = ""
	p.anchored = p.program.StartCond()&syntax.EmptyBeginText != 0
	if tree.Op == syntax.OpConcat && len(tree.Sub) > 1 && tree.Sub[0].Op == syntax.OpBeginText {
		if first := tree.Sub[1]; first.Op == syntax.OpLiteral && first.Flags&syntax.FoldCase == 0 {
			p.prefix = string(first.Rune[:min(len(first.Rune), 32)])
		}
	}
	return p
}

func isMalformed(code syntax.ErrorCode, source string) bool {
	if strings.Contains(source, "[]") || strings.Contains(source, "[^]") {
		return false // ECMAScript has empty classes, at which Go loses track of the brackets.
	}
	return code == syntax.ErrMissingBracket || code == syntax.ErrMissingParen || code == syntax.ErrUnexpectedParen ||
		code == syntax.ErrTrailingBackslash
}

func (p *pattern) unusable() error {
	return fmt.Errorf("pattern %s cannot be matched: %s", quote(p.source), p.problem)
}

// excludes reports whether it is certain that no string matches both patterns.
func (p *pattern) excludes(other *pattern) bool {
	return !strings.HasPrefix(p.prefix, other.prefix) && !strings.HasPrefix(other.prefix, p.prefix)
}

// matcher simulates the automaton of a pattern. Package regexp does the same, but it cannot be stopped, and a large
// pattern takes it minutes on a long string.
type matcher struct {
	// visited holds for each instruction the last round that reached it. A round is one position in one string.
	visited          []int
	round            int
	pending, waiting []uint32
}

// matchers saves each record from allocating memory in proportion to the pattern.
var matchers = sync.Pool{New: func() any { return new(matcher) }}

// match reports whether s contains a match. It subtracts its work from steps, and gives up if they run out.
func (m *matcher) match(p *pattern, s string, steps *int) bool {
	code, start := p.program.Inst, uint32(p.program.Start)
	if len(m.visited) < len(code) {
		m.visited = make([]int, len(code))
	}
	m.pending = append(m.pending[:0], start)
	for previous := rune(-1); *steps >= 0; {
		current, width := rune(-1), 0
		if s != "" {
			current, width = utf8.DecodeRuneInString(s)
		}
		m.round++
		m.waiting = m.waiting[:0]
		work := 0
		for ; len(m.pending) > 0; work++ {
			pc := m.pending[len(m.pending)-1]
			m.pending = m.pending[:len(m.pending)-1]
			if m.visited[pc] == m.round {
				continue
			}
			m.visited[pc] = m.round
			switch inst := &code[pc]; inst.Op {
			case syntax.InstMatch:
				*steps -= work
				return true
			case syntax.InstFail:
			case syntax.InstAlt, syntax.InstAltMatch:
				m.pending = append(m.pending, inst.Out, inst.Arg)
			case syntax.InstCapture, syntax.InstNop:
				m.pending = append(m.pending, inst.Out)
			case syntax.InstEmptyWidth:
				if syntax.EmptyOp(inst.Arg)&^syntax.EmptyOpContext(previous, current) == 0 {
					m.pending = append(m.pending, inst.Out)
				}
			default:
				if current >= 0 && inst.MatchRune(current) {
					m.waiting = append(m.waiting, inst.Out)
				}
			}
		}
		*steps -= 1 + work/2
		if s == "" || p.anchored && len(m.waiting) == 0 {
			break
		}
		m.pending, m.waiting = m.waiting, m.pending
		if !p.anchored {
			m.pending = append(m.pending, start)
		}
		previous, s = current, s[width:]
	}
	return false
}
