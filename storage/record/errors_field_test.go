package record

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/internal/reason"
)

func TestRejectedRecordsNameTheirField(t *testing.T) {
	for err, field := range map[error]string{
		&MissingKeyError{Records: []int32{0}}:                                         "records.key",
		new(InvalidRecordsError).add(InvalidRecord{Violation: MissingKey}):            "records.key",
		&InvalidRecordsError{Records: []InvalidRecord{{}}, HasInvalidTimestamp: true}: "records.timestamp_ms",
	} {
		require.Equal(t, reason.CorruptBatch, reason.Of(err).Reason)
		require.Equal(t, field, reason.Of(err).Metadata["field"])
	}
}
