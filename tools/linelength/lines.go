package main

import (
	"go/scanner"
	"go/token"
	"regexp"
	"strings"
	"unicode/utf8"
)

// The limits are in characters, and a tab counts as one.
const (
	commentLimit = 120
	codeLimit    = 140
)

var (
	generated = regexp.MustCompile(`(?m)^// Code generated .* DO NOT EDIT\.$`)
	// unbreakable matches a comment that cannot be wrapped: a directive, or a URL by itself.
	unbreakable = regexp.MustCompile(`^\s*//(go:|\s*(\[.+\]: )?https?://\S+$)`)
)

type longLine struct {
	text                   string
	number, columns, limit int
}

// lineContent describes the tokens on one line.
type lineContent struct {
	hasCode       bool
	longestString int
}

// longLines returns the lines of a Go file that exceed their limit. A string or a struct tag cannot be wrapped, so the
// longest one on a line does not count.
func longLines(source []byte) []longLine {
	if generated.Match(source) {
		return nil
	}
	contents := scanLines(source)
	var long []longLine
	for i, text := range strings.Split(string(source), "\n") {
		content, columns, limit := contents[i+1], utf8.RuneCountInString(text), commentLimit
		if content.hasCode {
			limit = codeLimit
		}
		if columns-content.longestString > limit && !unbreakable.MatchString(text) {
			long = append(long, longLine{text: text, number: i + 1, columns: columns, limit: limit})
		}
	}
	return long
}

// scanLines returns the content of each line that has code, by its number. The compiler reports syntax errors.
func scanLines(source []byte) map[int]lineContent {
	file := token.NewFileSet().AddFile("", -1, len(source))
	var s scanner.Scanner
	s.Init(file, source, nil, 0)
	contents := make(map[int]lineContent)
	for {
		pos, kind, literal := s.Scan()
		if kind == token.EOF {
			return contents
		}
		if kind == token.SEMICOLON {
			continue // The scanner inserts one at the end of a line.
		}
		first := file.PositionFor(pos, false).Line
		for i, part := range strings.Split(literal, "\n") {
			content := contents[first+i]
			content.hasCode = true
			if kind == token.STRING {
				content.longestString = max(content.longestString, utf8.RuneCountInString(part))
			}
			contents[first+i] = content
		}
	}
}
