package integration_test

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/integration/harness"
)

// The client continues on the next node after each event with matches, and the node that served the first one dies.
func TestSearchResumesAfterItsNodeHasDied(t *testing.T) {
	t.Parallel()
	const records, partitions = 3000, 6
	c := harness.NewCluster(t, harness.Options{Plaintext: true, Flags: map[string]string{"http-api": "true", "shards": "3"}})
	c.Start()
	c.WaitInSync(time.Minute)
	c.CreateTopic("log", partitions, nil)
	var lines, want, got []string
	start := time.Now().UnixMilli()
	for i := range records {
		lines = append(lines, fmt.Sprintf(`{"partition":%d,"timestamp_ms":%d,"value":"%d"}`, i/7%partitions, start+int64(i), i))
		if strings.Contains(strconv.Itoa(i), "7") {
			want = append(want, strconv.Itoa(i))
		}
	}
	body := strings.NewReader(`{"records":[` + strings.Join(lines, ",") + `]}`)
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, c.Nodes[0].URL("/api/v1/topics/log/records"), body)
	require.NoError(t, err)
	res, err := harness.HTTP().Do(req)
	require.NoError(t, err)
	require.NoError(t, res.Body.Close())
	require.Equal(t, http.StatusOK, res.StatusCode)

	cursor, node := "", c.Nodes[0]
	for request, done := 0, false; !done; request++ {
		harness.Eventually(t, time.Minute, "the search continues", func(ctx context.Context) error {
			values, next, err := firstMatches(ctx, node.URL("/api/v1/topics/log/search?text=7&limit=90&cursor="+cursor))
			if err == nil {
				got, cursor, done = append(got, values...), next, len(values) == 0
			}
			return err
		})
		if request == 0 {
			node.Kill()
		}
		node = c.Nodes[1+request%2]
	}
	require.Equal(t, want, got)
}

// firstMatches reads a search up to its first matches or its end, and returns their values and the id of that event.
func firstMatches(ctx context.Context, url string) (values []string, cursor string, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, "", err
	}
	res, err := harness.HTTP().Do(req)
	if err != nil {
		return nil, "", err
	}
	defer func() { _ = res.Body.Close() }()
	fields := make(map[string]string)
	for lines := bufio.NewScanner(res.Body); lines.Scan(); {
		name, value, _ := strings.Cut(lines.Text(), ": ")
		if fields[name] = value; name != "data" || fields["event"] == "progress" {
			continue
		}
		var event struct {
			Records     []struct{ Value string }
			Unavailable []int32 `json:"unavailable_partitions"`
		}
		if json.Unmarshal([]byte(value), &event) != nil || fields["event"] == "error" || event.Unavailable != nil {
			return nil, "", errors.New(value)
		}
		for _, r := range event.Records {
			values = append(values, r.Value)
		}
		return values, fields["id"], nil
	}
	return nil, "", fmt.Errorf("got %s without the end of a search", res.Status)
}
