package mirror_test

import (
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/integration/harness/kafka"
)

// waitTimeout limits every wait. It only detects a hang.
const waitTimeout = 2 * time.Minute

// shared is the broker that outlives the test that started it.
var shared struct {
	once     sync.Once
	brokers  *kafka.Brokers
	cleanups []func()
}

func TestMain(m *testing.M) {
	harness.Main(m)
	for _, cleanup := range slices.Backward(shared.cleanups) {
		cleanup()
	}
}

// sharedSource connects to the Apache Kafka broker that the tests share. A test must not disturb the broker, and must
// use its own names for topics and groups.
func sharedSource(t *testing.T) *side {
	t.Helper()
	shared.once.Do(func() { shared.brokers = kafka.StartBrokers(packageScope{t}, kafka.Options{}) })
	require.NotNil(t, shared.brokers, "the shared broker failed to start in another test")
	return connect(t, shared.brokers.Addrs)
}

// startSource starts an Apache Kafka cluster for one test.
func startSource(t *testing.T, opts kafka.Options) (*side, *kafka.Brokers) {
	t.Helper()
	brokers := kafka.StartBrokers(t, opts)
	return connect(t, brokers.Addrs), brokers
}

// packageScope is a test whose processes and directories remain until all tests have ended.
type packageScope struct{ testing.TB }

func (packageScope) Cleanup(f func()) { shared.cleanups = append(shared.cleanups, f) }

// Failed keeps the cleanup functions from logging to a test that has ended.
func (packageScope) Failed() bool { return false }

func (s packageScope) ArtifactDir() string { return s.TempDir() }

func (s packageScope) TempDir() string {
	dir, err := os.MkdirTemp("", "streamhouse-mirror-")
	require.NoError(s, err)
	s.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}
