//go:build nightly

package kafka_test

import (
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
)

// franz-go's own tests of share groups pass.
func TestFranzGoShareGroups(t *testing.T) {
	binary := filepath.Join(t.TempDir(), "kgo.test")
	run(t, "", nil, "go", "test", "-vet=off", "-c", "-o", binary, "github.com/twmb/franz-go/pkg/kgo")
	env := []string{"KGO_SEEDS=" + startCluster(t).addrs[0], "KGO_TEST_RF=3", "KGO_TEST_RECORDS=25000"}
	out := run(t, "", env, binary, "-test.run", "^TestShareGroup", "-test.v", "-test.timeout", "4m")
	passed := regexp.MustCompile(`(?m)^--- PASS: .*`).FindAllString(out, -1)
	require.Len(t, passed, 4, out)
	t.Log(passed)
}

// librdkafka's own tests of its share consumer pass.
func TestLibrdkafkaShareGroups(t *testing.T) {
	out := runLibrdkafka(t, startLibrdkafkaCluster(t), "share")
	passed := regexp.MustCompile(`= Test \d{4}_share\S* PASSED`).FindAllString(out, -1)
	require.Len(t, passed, 14, out)
	t.Log(passed)
}
