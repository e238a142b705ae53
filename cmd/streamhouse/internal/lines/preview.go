package lines

import (
	"bytes"
	"errors"
	"io"
	"time"
)

// ErrEndOfPreview replaces io.EOF at the end of a preview that may not cover the whole input.
var ErrEndOfPreview = errors.New("end of the preview")

// Preview returns a reader of the lines that arrive within the timeout, up to about limit bytes. The reader l still
// returns those lines too.
func (l *Reader) Preview(limit int, timeout time.Duration) *Reader {
	in, expired := l.takeRest(), time.After(timeout)
	start, rest, end := readStart(in, limit, expired)
	l.r = NewReader(io.MultiReader(bytes.NewReader(start), rest)).r
	preview := NewReader(io.MultiReader(bytes.NewReader(start), &chunk{err: end}))
	preview.Limit, preview.Number = l.Limit, l.Number
	return preview
}

// readStart splits an input into its start and its rest. The error says why the start ends.
func readStart(in io.Reader, limit int, expired <-chan time.Time) (start []byte, rest io.Reader, end error) {
	buffer := make([]byte, 64<<10)
	for len(start) < limit {
		c := readChunk(in, buffer)
		select {
		case <-c.done:
		case <-expired:
			return start, io.MultiReader(c, in), ErrEndOfPreview
		}
		if start = append(start, c.data...); c.err != nil {
			return start, &chunk{err: c.err}, c.err
		}
	}
	return start, in, ErrEndOfPreview
}

// chunk is the result of one read. If done is not nil, the other fields are valid once it is closed.
type chunk struct {
	done chan struct{}
	data []byte
	err  error
}

// readChunk starts a read. It cannot be interrupted, so its goroutine ends only when the input continues or ends.
func readChunk(in io.Reader, buffer []byte) *chunk {
	c := &chunk{done: make(chan struct{})}
	go func() {
		defer close(c.done)
		n, err := in.Read(buffer)
		c.data, c.err = buffer[:n], err
	}()
	return c
}

// Read returns the data, and then the error or io.EOF.
func (c *chunk) Read(p []byte) (int, error) {
	if c.done != nil {
		<-c.done
	}
	switch n := copy(p, c.data); {
	case len(c.data) > 0:
		c.data = c.data[n:]
		return n, nil
	case c.err != nil:
		return 0, c.err
	default:
		return 0, io.EOF
	}
}
