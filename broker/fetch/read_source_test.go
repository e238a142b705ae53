package fetch

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestReadSource(t *testing.T) {
	lagging := readableRange{start: 10, applied: 20, end: 30}
	for offset, want := range map[int64]readSource{
		9: beforeStart, 10: fromReplica, 19: fromReplica, 20: fromHistory, 29: fromHistory, 30: atEnd, 31: pastEnd,
	} {
		assert.Equal(t, want, lagging.source(offset), "offset %d", offset)
	}
	assert.Equal(t, atEnd, readableRange{}.source(0), "an empty partition")
}
