//go:build nightly

package matrix_test

import "testing"

// A client that is configured with a Kafka release may send that release's request versions without asking.
func TestPinnedReleases(t *testing.T) {
	c := startCluster(t)
	for _, cl := range clients {
		if cl.name != "sarama" && cl.name != "kafka-python" {
			continue
		}
		for _, r := range cl.releases {
			for _, pinned := range []string{"0.11.0.0", "2.1.0", "3.6.0", "4.0.0", "4.3.0"} {
				name := cl.name + "-" + r.version + "-as-" + pinned
				t.Run(name, func(t *testing.T) {
					t.Parallel()
					d := cl.install(t, r)
					d.env = append([]string{"PINNED_RELEASE=" + pinned}, d.env...)
					checkRoundTrip(t, d, c.createTopic(t, name, 3), []string{"none", "gzip"})
				})
			}
		}
	}
}
