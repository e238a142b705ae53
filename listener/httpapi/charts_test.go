package httpapi

import (
	"math"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm/access"
)

func panelIDs(d Dashboard) (ids []string) {
	for _, p := range d.Panels {
		ids = append(ids, p.ID)
	}
	return ids
}

func TestChartsAreSelectedByQuery(t *testing.T) {
	f := newFixture(t)
	d := call[Dashboard](f, http.MethodGet, "/charts/overview?range_ms=3600000&panel=consumer-lag,producer-throughput", "")
	require.Equal(t, []string{"producer-throughput", "consumer-lag"}, panelIDs(d))
	require.Equal(t, 240, d.Points)
	require.EqualValues(t, 15_000, d.StepMs)
	require.Contains(t, f.do(http.MethodGet, "/charts/overview?range_ms=10000", "").body, `{"name":"records","values":[null,null]}`)

	for _, path := range []string{"internals", "cache?panel=max-lag", "cache?range_ms=3600001", "consumer?group=%ff"} {
		f.do(http.MethodGet, "/charts/"+path, "").requireError(http.StatusBadRequest, "INVALID_FIELD")
	}
	f.do(http.MethodGet, "/charts/producer?topic=missing", "").requireError(http.StatusNotFound, "TOPIC_NOT_FOUND")
}

func TestChartsOfATopicNeedOnlyThatTopic(t *testing.T) {
	f := newFixture(t)
	call[Topic](f, http.MethodPost, "/topics", `{"name":"mine"}`)
	f.enforce("ann", access.ACL{User: "ann", Type: access.Topics, Name: "mine", Operation: access.Describe})
	for _, query := range []string{"", "?topic=theirs", "?group=theirs", "?topic=mine&group=theirs"} {
		f.do(http.MethodGet, "/charts/overview"+query, "").requireError(http.StatusForbidden, "PERMISSION_DENIED")
	}
	require.Empty(t, call[Dashboard](f, http.MethodGet, "/charts/cache?topic=mine", "").Panels)
	d := call[Dashboard](f, http.MethodGet, "/charts/overview?topic=mine&panel=error-rates,partition-leaders-per-node", "")
	require.Equal(t, []string{"error-rates"}, panelIDs(d))
	require.Len(t, d.Panels[0].Series, 2, "the errors of the object store are not about the topic")
}

func TestUnknownPointsAreNull(t *testing.T) {
	text, err := points{0, 0.1, float32(math.NaN()), 1e10}.MarshalJSON()
	require.NoError(t, err)
	require.JSONEq(t, `[0,0.1,null,10000000000]`, string(text))
}
