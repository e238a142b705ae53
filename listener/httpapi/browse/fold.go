package browse

import (
	"encoding/binary"
	"slices"
	"sync"
	"unicode"
	"unicode/utf8"
)

const ones, highBits = 0x0101010101010101, 0x8080808080808080

// needsFolding reports whether text has a letter beyond ASCII that has another case.
func needsFolding(text []byte) bool {
	return utf8.Valid(text) && slices.ContainsFunc([]rune(string(text)), func(c rune) bool {
		return c >= utf8.RuneSelf && unicode.SimpleFold(c) != c
	})
}

// foldRune returns the same character for all that are equal under Unicode's simple case folding. The long s and the
// Kelvin sign do not become ASCII, because a search for an ASCII text would not find them in return.
func foldRune(c rune) rune {
	lowest := c
	for other := unicode.SimpleFold(c); other != c; other = unicode.SimpleFold(other) {
		if other >= utf8.RuneSelf {
			lowest = min(lowest, other)
		}
	}
	return lowest
}

// shortFolds caches foldRune for the characters of two bytes, which include most alphabets with cases.
var shortFolds = sync.OnceValue(func() *[1 << 11]rune {
	var folds [1 << 11]rune
	for c := range folds {
		folds[c] = foldRune(rune(c))
	}
	return &folds
})

// appendFolded appends src to dst with all letters in one case. It keeps the bytes that are not UTF-8.
func appendFolded(dst, src []byte) []byte {
	folds := shortFolds()
	for len(src) > 0 {
		if n := asciiPrefix(src); n > 0 {
			dst, src = appendLower(dst, src[:n]), src[n:]
			continue
		}
		c, size := utf8.DecodeRune(src)
		switch size {
		case 1:
			dst = append(dst, src[0])
		case 2:
			dst = utf8.AppendRune(dst, folds[c])
		default:
			dst = utf8.AppendRune(dst, foldRune(c))
		}
		src = src[size:]
	}
	return dst
}

// asciiPrefix returns the number of bytes before the first one that is not ASCII.
func asciiPrefix(b []byte) (n int) {
	for n+8 <= len(b) && binary.LittleEndian.Uint64(b[n:])&highBits == 0 {
		n += 8
	}
	for n < len(b) && b[n] < utf8.RuneSelf {
		n++
	}
	return n
}

// appendLower appends src to dst with the letters A to Z in lower case.
//
// It converts eight bytes at a time. Adding 0x80-c to the low seven bits of a byte sets the high bit if they are at
// least c, and never carries into the next byte. Two such sums therefore mark the bytes from 'A' to 'Z', and the mark
// is shifted to the bit that distinguishes the cases.
func appendLower(dst, src []byte) []byte {
	n := len(dst)
	dst = slices.Grow(dst, len(src))[:n+len(src)]
	out := dst[n:]
	for ; len(src) >= 8 && len(out) >= 8; src, out = src[8:], out[8:] {
		w := binary.LittleEndian.Uint64(src)
		low := w &^ highBits
		upper := (low + (0x80-'A')*ones) &^ (low + (0x80-'Z'-1)*ones) &^ w & highBits
		binary.LittleEndian.PutUint64(out, w|upper>>2)
	}
	for i, c := range src {
		if 'A' <= c && c <= 'Z' {
			c += 'a' - 'A'
		}
		out[i] = c
	}
	return dst
}

// mayContain reports false only if b does not contain text in any ASCII case. It compares the first, the middle and the
// last byte of text at eight positions at a time, without the bit that distinguishes the cases.
func mayContain(b, text []byte) bool {
	const caseBits = 0x20 * ones
	positions := len(b) - len(text) + 1
	if positions < 8 || len(text) == 0 {
		return positions > 0
	}
	middle, last := len(text)/2, len(text)-1
	x, y, z := uint64(text[0])*ones, uint64(text[middle])*ones, uint64(text[last])*ones
	xs, ys, zs := b[:positions], b[middle:][:positions], b[last:][:positions]
	for next := 0; next < positions; next += 8 {
		i := min(next, positions-8)
		diff := (binary.LittleEndian.Uint64(xs[i:i+8]) ^ x) | (binary.LittleEndian.Uint64(ys[i:i+8]) ^ y) |
			(binary.LittleEndian.Uint64(zs[i:i+8]) ^ z)
		if diff &^= caseBits; (diff-ones)&^diff&highBits != 0 { // one of the bytes is 0
			return true
		}
	}
	return false
}
