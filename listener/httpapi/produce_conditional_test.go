package httpapi

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestConditionalProduce(t *testing.T) {
	f := newFixture(t)
	f.Meta.FinishUpgrade(t)
	f.Meta.CreateTopic(t, "c", 2, nil)
	const path, body = "/topics/c/records?", `{"records":[{"key":"a"},{"key":"b","partition":1}]}`
	written := call[WrittenRecords](f, http.MethodPost, path+"partition=1&expected_offset=0", body)
	require.Equal(t, []WrittenRecord{{1, 0}, {1, 1}}, written.Records)
	e := f.do(http.MethodPost, path+"partition=1&expected_offset=0", body).requireError(http.StatusConflict, "OFFSET_CONFLICT")
	require.Equal(t, "2", e.Metadata["log_end_offset"])

	for query, want := range map[string]string{
		"expected_offset=2":              "must be set together",
		"partition=1":                    "must be set together",
		"idempotency_key=k":              "requires expected_offset",
		"partition=1&expected_offset=":   "is empty",
		"partition=1&expected_offset=-1": "expected_offset: got -1",
		"partition=-1&expected_offset=0": "partition: got -1",
		"partition=0&expected_offset=0":  "the record at index 1 names partition 1",
	} {
		require.Contains(t, f.do(http.MethodPost, path+query, body).requireError(http.StatusBadRequest, "INVALID_FIELD").Message, want)
	}
}
