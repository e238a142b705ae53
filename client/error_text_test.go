package client_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/client"
)

func TestRecordWithoutAKeyIsNotCalledCorrupt(t *testing.T) {
	err := &client.Error{Reason: "CORRUPT_BATCH", Message: "record 0 has no key", Metadata: map[string]string{"field": "records.key"}}
	require.EqualError(t, err, "record 0 has no key")
	require.EqualError(t, &client.Error{Reason: "CORRUPT_BATCH", Message: "wrong CRC"}, "wrong CRC (CORRUPT_BATCH)")
}
