package buffers

import (
	"strings"
	"unsafe"
)

// New returns an unpooled buffer of length n that the caller can retain. It is not zeroed, so the caller must overwrite
// every byte that it passes on.
func New(n int) []byte {
	// Only strings.Builder allocates without zeroing or copying. Its string is discarded, so no string ever changes.
	var b strings.Builder
	b.Grow(n)
	b.WriteByte(0) // The address of an empty string is unspecified.
	return unsafe.Slice(unsafe.StringData(b.String()), n)
}
