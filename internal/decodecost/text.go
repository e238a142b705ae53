package decodecost

const (
	// objectBytes is the size of the smallest map[string]any that has an entry.
	objectBytes = 336
	// valueBytes is the size of a value in an interface, with its place in a growing slice or map.
	valueBytes = 64
	// nodeBytes is the size of the two nodes of an entry in YAML, with their tokens.
	nodeBytes = 400
)

// JSON estimates the memory for decoding a text into maps and interfaces, apart from the content of its strings. The
// text need not be valid.
func JSON(text []byte) (cost int) {
	for i := 0; i < len(text); i++ {
		switch text[i] {
		case '"':
			for i++; i < len(text) && text[i] != '"'; i++ {
				if text[i] == '\\' {
					i++
				}
			}
		case '{':
			cost += objectBytes + valueBytes
		case '[', ',':
			cost += valueBytes
		}
	}
	return cost
}

// YAML estimates the memory for decoding a text into nodes. It counts every character that can start an entry, even in
// a string or a comment, because only a parser can tell those apart.
func YAML(text []byte) (cost int) {
	for i, c := range text {
		switch c {
		case '[', '{', ',':
			cost += nodeBytes
		case '-', ':', '?':
			// The line breaks of YAML include some beyond ASCII.
			if i+1 == len(text) || text[i+1] <= ' ' || text[i+1] > '~' {
				cost += nodeBytes
			}
		}
	}
	return cost
}
