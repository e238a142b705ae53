// Package lines turns lines of text into records, and records into lines.
package lines

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/streamhouse/streamhouse/client"
)

const (
	// MaxBytes is the default limit on the length of a line.
	MaxBytes = 24 << 20
	// MaxJSONBytes is the limit for a line that is a record in JSON. A node can accept records of 32 MiB, and JSON needs
	// six bytes for a control character.
	MaxJSONBytes = 200 << 20
)

// ErrTooLong is returned for a line that exceeds the limit.
var ErrTooLong = errors.New("is longer than the limit")

// Reader reads LF-terminated lines. The last line does not need an LF.
type Reader struct {
	r    *bufio.Reader
	long []byte // holds a line that is longer than r's buffer
	// ahead holds the lines that have been read from r, and that Next returns first.
	ahead []numberedLine
	// Limit is the maximum length of a line in bytes.
	Limit int
	// Number is the 1-based number of the last line returned.
	Number int64
	// Unterminated is set when the last line that Next returned had no LF.
	Unterminated bool
}

type numberedLine struct {
	text   []byte
	number int64
	// rank is the line's key for SortBy.
	rank int64
}

// NewReader returns a Reader that reads from r.
func NewReader(r io.Reader) *Reader {
	return &Reader{r: bufio.NewReaderSize(r, 256<<10), Limit: MaxBytes}
}

// Next returns the next line without its LF, or io.EOF at the end of the input. The line is valid until the next call.
func (l *Reader) Next() ([]byte, error) {
	if len(l.ahead) > 0 {
		line := l.ahead[0]
		l.ahead, l.Number = l.ahead[1:], line.number
		return line.text, nil
	}
	line, err := l.r.ReadSlice('\n')
	if errors.Is(err, bufio.ErrBufferFull) {
		line, err = l.readLongLine(line)
	}
	switch {
	case err == nil:
		l.Number++
		return line[:len(line)-1], nil
	case errors.Is(err, io.EOF) && len(line) > 0:
		l.Number++
		l.Unterminated = true
		return line, nil
	default:
		return nil, err
	}
}

// Unread makes the next call of Next repeat line, which must be the result of the last call.
func (l *Reader) Unread(line []byte) {
	l.ahead = slices.Insert(l.ahead, 0, numberedLine{text: line, number: l.Number})
	l.Number--
}

// SortBy reads the remaining lines into memory, and makes Next return them in the order of their ranks.
func (l *Reader) SortBy(rank func(line []byte) int64) error {
	var all []numberedLine
	for {
		line, err := l.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return err
		}
		all = append(all, numberedLine{bytes.Clone(line), l.Number, rank(line)})
	}
	slices.SortStableFunc(all, func(a, b numberedLine) int { return cmp.Compare(a.rank, b.rank) })
	l.ahead = all
	return nil
}

// WriteTo copies the input that Next has not returned yet, including a line that was passed to Unread.
func (l *Reader) WriteTo(w io.Writer) (int64, error) { return io.Copy(w, l.takeRest()) }

// takeRest returns the input that Next has not returned yet, and leaves it to the caller.
func (l *Reader) takeRest() io.Reader {
	var ahead []byte
	for _, line := range l.ahead {
		ahead = append(append(ahead, line.text...), '\n')
	}
	l.ahead = nil
	return io.MultiReader(bytes.NewReader(ahead), l.r)
}

// SkipShort skips the next lines that are already buffered, up to the first that is longer than limit.
func (l *Reader) SkipShort(limit int) {
	buffered, _ := l.r.Peek(l.r.Buffered()) // Neither this nor Discard reads, so they cannot fail.
	end := 0
	for len(l.ahead) == 0 {
		length := bytes.IndexByte(buffered[end:], '\n')
		if length < 0 || length > limit {
			break
		}
		end += length + 1
		l.Number++
	}
	_, _ = l.r.Discard(end)
}

// ReadAll returns the entire input as one line, including any final LF.
func (l *Reader) ReadAll() ([]byte, error) {
	if l.Number > 0 {
		return nil, io.EOF
	}
	l.Number++
	all, err := io.ReadAll(io.LimitReader(l.r, int64(l.Limit)+1))
	if len(all) > l.Limit {
		return nil, fmt.Errorf("the input %w of %d bytes", ErrTooLong, l.Limit)
	}
	return all, err
}

// readLongLine reads the remainder of a line that starts with part, and returns the whole line.
func (l *Reader) readLongLine(part []byte) ([]byte, error) {
	l.long = append(l.long[:0], part...)
	for {
		part, err := l.r.ReadSlice('\n')
		if len(l.long)+len(part) > l.Limit {
			return nil, fmt.Errorf("line %d %w of %d bytes", l.Number+1, ErrTooLong, l.Limit)
		}
		l.long = append(l.long, part...)
		if !errors.Is(err, bufio.ErrBufferFull) {
			return l.long, err
		}
	}
}

// unterminatedHeader marks a record made from a final line without an LF, so that consume can reproduce the input
// exactly.
const unterminatedHeader = "streamhouse.unended-line"

// MarkUnterminated marks a record as made from a line without LF.
func MarkUnterminated(r *client.Record) {
	r.Headers = append(r.Headers, client.Header{Key: unterminatedHeader})
}

// isUnterminated reports whether a record was made from a line without LF.
func isUnterminated(r *client.Record) bool {
	return slices.ContainsFunc(r.Headers, func(h client.Header) bool { return h.Key == unterminatedHeader })
}

// KeySpec determines the key of each record.
type KeySpec struct {
	Key       *string // fixed key for all records
	Separator string  // text between key and value; used if Key is nil
}

// Record converts a line to a record. The record shares the line's memory.
func (k KeySpec) Record(line []byte, number int64) (*client.Record, error) {
	r := &client.Record{Value: line}
	switch {
	case k.Key != nil:
		r.Key = []byte(*k.Key)
	case k.Separator != "":
		key, value, ok := bytes.Cut(line, []byte(k.Separator))
		if !ok {
			return nil, &InvalidError{number, fmt.Sprintf("has no separator %q", k.Separator)}
		}
		r.Key, r.Value = key, value
	}
	if r.Value == nil {
		r.Value = []byte{} // an empty line is an empty value, not a tombstone
	}
	return r, nil
}

// Unescape interprets escapes such as \t, \n and \xNN in a flag value, because shells do not interpret them. If s is
// not a valid escaped string, it is returned unchanged.
func Unescape(s string) string {
	if !strings.Contains(s, `\`) {
		return s
	}
	if text, err := strconv.Unquote(`"` + strings.ReplaceAll(s, `"`, `\"`) + `"`); err == nil {
		return text
	}
	return s
}

// CheckFirstLine rejects text in UTF-16, whose lines an LF would split in the middle of a character. Binary data can
// also start with a byte order mark, so the line must continue with a printable ASCII character and end where UTF-16
// does.
func CheckFirstLine(line []byte) error {
	if !hasUTF16Mark(line) || len(line) < 4 {
		return nil
	}
	first, remainder := binary.LittleEndian.Uint16(line[2:]), 0
	if line[0] == 0xfe {
		first, remainder = binary.BigEndian.Uint16(line[2:]), 1
	}
	if first >= ' ' && first <= '~' && len(line)%2 == remainder {
		return &InvalidError{1, "is UTF-16; convert the input with iconv -f UTF-16 -t UTF-8, or store it as one record with --input whole"}
	}
	return nil
}

// EncodingWarning returns a warning if the line looks like it comes from a Windows text file, or "" otherwise.
func EncodingWarning(line []byte) string {
	switch {
	case hasUTF16Mark(line):
		return "the input starts with the byte order mark of UTF-16; if it is text, convert it with iconv -f UTF-16 -t UTF-8"
	case bytes.HasPrefix(line, []byte("\ufeff")):
		return "the first line starts with a byte order mark, which is kept in the record; remove it with sed '1s/^\\xef\\xbb\\xbf//'"
	case bytes.HasSuffix(line, []byte("\r")):
		return "lines end with CR LF, and the CR is kept in the records; remove it with tr -d '\\r'"
	default:
		return ""
	}
}
