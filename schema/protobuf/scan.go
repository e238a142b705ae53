package protobuf

import (
	"fmt"
	"sort"
	"strings"

	"github.com/streamhouse/streamhouse/schema"
)

const (
	// maxNameBytes limits an identifier or a number.
	maxNameBytes = 1024
	// maxTokens limits the tokens of one file, and with them the size of its syntax tree.
	maxTokens = 150_000
	// maxFullNameBytes limits the full names of one file together. Each repeats the names of the enclosing messages, so
	// they can be far larger than the text.
	maxFullNameBytes = 16 << 20
	// foldWidth is the length from which scan breaks a line.
	foldWidth = 512
)

// scanned is a text that is safe to give to the compiler.
type scanned struct {
	original string
	// text has spaces in place of comments, and no long lines. The compiler computes a position in a time that is
	// proportional to the length of the line, and does so for each comment, import and warning.
	text []byte
	// folds holds the offsets in text of the inserted line breaks.
	folds []int

	tokens int
	// optionWords counts the words in options, and optionLookups the extension names among them.
	optionWords   int
	optionLookups int
}

// scanner holds the state of scan.
type scanner struct {
	scanned
	open      []bracket
	lineStart int
	// fullNameBytes is an estimate that protects the parser. The budget counts the exact size afterwards.
	fullNameBytes int
	// The remaining fields describe the current statement.
	words       int
	longestWord int
	dots        int
	inOption    bool
}

type bracket struct {
	prefixBytes int
	longestWord int
	inOption    bool
}

// scan checks the limits that must hold before the compiler sees a text. It leaves syntax errors to the compiler.
func scan(text string) (*scanned, error) {
	s := scanner{scanned: scanned{original: text, text: make([]byte, 0, len(text))}, open: []bracket{{}}}
	for i := 0; i < len(text); {
		n, err := s.next(text[i:])
		if err != nil {
			return nil, fmt.Errorf("%s: %w", schema.Position(text, i), err)
		}
		i += n
	}
	return &s.scanned, nil
}

// next consumes white space, a comment or a token, and returns its length.
func (s *scanner) next(rest string) (int, error) {
	if n := blankLength(rest); n > 0 {
		for _, c := range []byte(rest[:n]) {
			if c == '\n' {
				s.lineStart = len(s.text)
			} else {
				c = ' '
			}
			s.text = append(s.text, c)
		}
		return n, nil
	}
	if s.tokens++; s.tokens > maxTokens {
		return 0, fmt.Errorf("the schema has more than %d tokens", maxTokens)
	}
	n := 1
	var err error
	switch c := rest[0]; {
	case strings.HasPrefix(rest, "/*"):
		n = len(rest) // The comment does not end, which the compiler reports.
	case c == '"' || c == '\'':
		n = stringLength(rest)
	case isWordByte(c):
		for n < len(rest) && isWordByte(rest[n]) {
			n++
		}
		err = s.word(rest[:n])
	default:
		err = s.punctuation(c)
	}
	s.text = append(s.text, rest[:n]...)
	if len(s.text)-s.lineStart > foldWidth && strings.IndexByte(";,{}\"'", rest[0]) >= 0 {
		s.lineStart = len(s.text)
		s.folds = append(s.folds, len(s.text))
		s.text = append(s.text, '\n')
	}
	return n, err
}

func (s *scanner) word(word string) error {
	if len(word) > maxNameBytes {
		return fmt.Errorf("a name has %d bytes, and the limit is %d", len(word), maxNameBytes)
	}
	if s.words == 0 && word == "option" {
		s.inOption = true
	}
	if s.inOption {
		s.optionWords++
	}
	s.words++
	s.longestWord = max(s.longestWord, len(word))
	return nil
}

func (s *scanner) punctuation(c byte) error {
	top := s.open[len(s.open)-1]
	switch c {
	case '.':
		// Each part of an option's name is a level of nesting.
		if s.dots++; s.dots > schema.MaxDepth {
			return fmt.Errorf("a name is nested more than %d levels deep", schema.MaxDepth)
		}
	case '{', '[', '(', '<':
		if len(s.open) > schema.MaxDepth {
			return fmt.Errorf("the schema is nested more than %d levels deep", schema.MaxDepth)
		}
		if s.inOption && (c == '(' || c == '[') {
			s.optionLookups++
		}
		s.inOption = s.inOption || c == '['
		s.open = append(s.open, bracket{prefixBytes: top.prefixBytes + s.longestWord + 1, longestWord: s.longestWord, inOption: s.inOption})
	case '}', ']', ')', '>':
		if len(s.open) > 1 {
			s.open = s.open[:len(s.open)-1]
		}
		if c == ']' {
			s.longestWord = top.longestWord // The options of a group stand between its name and its body.
		}
	case '=', ',', ':':
		s.dots = 0
	}
	if c == ';' || c == '{' || c == '}' {
		s.inOption = s.open[len(s.open)-1].inOption
		s.words, s.longestWord, s.dots = 0, 0, 0
		if s.fullNameBytes += top.prefixBytes; s.fullNameBytes > maxFullNameBytes {
			return errFullNames
		}
	}
	return nil
}

var errFullNames = fmt.Errorf("the full names in the schema have more than %d bytes together", maxFullNameBytes)

// blankLength returns the length of the white space character or the complete comment at the start of text.
func blankLength(text string) int {
	switch {
	case text[0] == ' ' || '\t' <= text[0] && text[0] <= '\r':
		return 1
	case strings.HasPrefix(text, "//"):
		if n := strings.IndexByte(text, '\n'); n >= 0 {
			return n
		}
		return len(text)
	case strings.HasPrefix(text, "/*"):
		if n := strings.Index(text[2:], "*/"); n >= 0 {
			return n + 4
		}
	}
	return 0
}

// stringLength returns the length of the string literal at the start of text.
func stringLength(text string) int {
	for i := 1; i < len(text); i++ {
		switch text[i] {
		case '\\':
			i++
		case text[0], '\n':
			return i + 1
		}
	}
	return len(text)
}

func isWordByte(c byte) bool {
	return c == '_' || '0' <= c && c <= '9' || 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z'
}

// position describes an offset in s.text by its line and column in the original text.
func (s *scanned) position(offset int) string {
	return schema.Position(s.original, offset-sort.SearchInts(s.folds, offset))
}
