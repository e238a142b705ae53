package integration_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/streamhouse/streamhouse/integration/harness"
)

const (
	// healthInterval is the time between two samples of a node's health.
	healthInterval = 500 * time.Millisecond
	// maxSampleAttempts limits how often a sample is taken until /ready and gRPC health agree.
	maxSampleAttempts = 3
	// maxProbeLatency limits the response time of the health endpoints. A single slower response is tolerated, because
	// the machine may pause.
	maxProbeLatency = time.Second
	// readinessTimeout limits how long readiness may lag behind the node's state. It is the documented 5 s, plus time
	// for repeated elections on a busy machine.
	readinessTimeout = 15 * time.Second
)

// probeResult is the response of one HTTP endpoint. The status is 0 if there was no response.
type probeResult struct {
	status int
	body   string
	took   time.Duration
}

// healthSample is a node's health at one point in time.
type healthSample struct {
	at                  time.Time
	health, live, ready probeResult
	grpc                string
	metrics             probeResult // the body is discarded
}

// disagrees reports whether /ready and gRPC health both responded, and only one of them says that the node is ready.
func (s healthSample) disagrees() bool {
	return s.ready.status != 0 && s.grpc != "" && (s.ready.status == http.StatusOK) != (s.grpc == "SERVING")
}

// healthRecorder samples a node's health periodically.
type healthRecorder struct {
	t    *testing.T
	node *harness.Node

	mu      sync.Mutex
	samples []healthSample // guarded by mu
}

// recordHealth samples a node's health until stop is called. The stop function checks all samples.
func recordHealth(t *testing.T, n *harness.Node) (r *healthRecorder, stop func()) {
	t.Helper()
	r = &healthRecorder{t: t, node: n}
	end := repeatInBackground(t, healthInterval, func(ctx context.Context) {
		// The probes do not arrive at the same instant, so a transfer of the metadata leadership, which leaves the node
		// without a leader for a few milliseconds, can be visible to only one of them.
		for range maxSampleAttempts {
			sample := r.sample(context.WithoutCancel(ctx)) // let the last sample complete
			r.mu.Lock()
			r.samples = append(r.samples, sample)
			r.mu.Unlock()
			if !sample.disagrees() {
				return
			}
		}
		t.Errorf("/ready and gRPC health disagreed %d times in a row", maxSampleAttempts)
	})
	return r, func() {
		t.Helper()
		end()
		r.check()
	}
}

func (r *healthRecorder) sample(ctx context.Context) healthSample {
	sample := healthSample{at: time.Now()}
	var wg sync.WaitGroup
	for path, result := range map[string]*probeResult{"/health": &sample.health, "/live": &sample.live, "/ready": &sample.ready, "/metrics": &sample.metrics} {
		wg.Go(func() { *result = probeURL(ctx, r.node.URL(path)) })
	}
	wg.Go(func() {
		ctx, cancel := context.WithTimeout(ctx, 4*maxProbeLatency)
		defer cancel()
		res, err := healthpb.NewHealthClient(r.node.Conn).Check(ctx, &healthpb.HealthCheckRequest{})
		if sample.grpc = res.GetStatus().String(); err != nil {
			sample.grpc = "" // the node is not serving gRPC
		}
	})
	wg.Wait()
	sample.metrics.body = ""
	return sample
}

// probeURL sends a GET request. If the request fails or times out, the result has status 0 and the error as its body.
func probeURL(ctx context.Context, url string) probeResult {
	ctx, cancel := context.WithTimeout(ctx, 4*maxProbeLatency)
	defer cancel()
	start := time.Now()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, http.NoBody)
	if err != nil {
		return probeResult{body: err.Error()}
	}
	resp, err := harness.HTTP().Do(req)
	if err != nil {
		return probeResult{body: err.Error(), took: time.Since(start)}
	}
	body, err := io.ReadAll(resp.Body)
	if err = errors.Join(err, resp.Body.Close()); err != nil {
		return probeResult{body: err.Error(), took: time.Since(start)}
	}
	return probeResult{status: resp.StatusCode, body: string(body), took: time.Since(start)}
}

// check verifies every sample against the documented behavior.
func (r *healthRecorder) check() {
	r.t.Helper()
	r.mu.Lock()
	defer r.mu.Unlock()
	slowest := time.Duration(0)
	isSlow := func(sample healthSample) bool {
		return max(sample.health.took, sample.live.took, sample.ready.took) >= maxProbeLatency
	}
	for i, sample := range r.samples {
		slowest = max(slowest, sample.health.took, sample.live.took, sample.ready.took)
		require.False(r.t, i > 0 && isSlow(r.samples[i-1]) && isSlow(sample), "two slow responses in a row: %+v", sample)
		for _, result := range []probeResult{sample.health, sample.live} {
			if result.status != 0 {
				require.Equal(r.t, http.StatusOK, result.status)
				require.JSONEq(r.t, `{"status":"ok"}`, result.body)
			}
		}
		r.checkReady(i)
	}
	r.t.Logf("%d samples of %s; the slowest response took %v", len(r.samples), r.node.ID, slowest)
}

// checkReady checks the body of /ready in sample i, and that a ready node responds through gRPC.
func (r *healthRecorder) checkReady(i int) {
	r.t.Helper()
	sample := r.samples[i]
	switch sample.ready.status {
	case http.StatusOK:
		require.JSONEq(r.t, `{"status":"ready"}`, sample.ready.body)
	case http.StatusServiceUnavailable:
		var body map[string]string
		require.NoError(r.t, json.Unmarshal([]byte(sample.ready.body), &body), sample.ready.body)
		require.Equal(r.t, "not_ready", body["status"])
		require.NotEmpty(r.t, body["reason"])
		require.Len(r.t, body, 2)
	default:
		require.Zero(r.t, sample.ready.status)
	}
	// Next to a change of the readiness, the gRPC client may be reconnecting, or the node may be stopping.
	isReady := func(i int) bool { return i >= 0 && i < len(r.samples) && r.samples[i].ready.status == http.StatusOK }
	if isReady(i-1) && isReady(i) && isReady(i+1) {
		require.NotEmpty(r.t, sample.grpc, "no response through gRPC: %+v", sample)
	}
}

// waitReadyStatus waits until /ready has returned the given status in three consecutive samples, and checks that the
// first of them was taken within the given duration of the call. It returns the response bodies of those samples.
func (r *healthRecorder) waitReadyStatus(wantStatus int, within time.Duration) string {
	r.t.Helper()
	start := time.Now()
	var at time.Time
	var reasons []string
	harness.Eventually(r.t, within+10*time.Second, fmt.Sprintf("/ready returns %d", wantStatus), func(context.Context) error {
		r.mu.Lock()
		defer r.mu.Unlock()
		consecutive := 0
		reasons = nil
		for i := len(r.samples) - 1; i >= 0 && r.samples[i].at.After(start) && r.samples[i].ready.status == wantStatus; i-- {
			consecutive++
			at, reasons = r.samples[i].at, append(reasons, r.samples[i].ready.body)
		}
		if consecutive < 3 {
			return fmt.Errorf("%d consecutive samples so far", consecutive)
		}
		return nil
	})
	require.LessOrEqual(r.t, at.Sub(start), within+healthInterval)
	r.t.Logf("/ready of %s returned %d after %v: %s", r.node.ID, wantStatus, at.Sub(start).Round(time.Millisecond), reasons[0])
	return strings.Join(reasons, "\n")
}

// /health, /live and /ready behave as documented while a node waits for its cluster, joins it, is partitioned,
// reconnects, is drained, and stops.
func TestHealthEndpointsFollowNodeState(t *testing.T) {
	c := harness.NewCluster(t, harness.Options{Nodes: 4, Network: true, Flags: fastUploadFlags(nil)})
	n := c.Nodes[2]
	r, stop := recordHealth(t, n)
	n.Start()
	require.Contains(t, r.waitReadyStatus(http.StatusServiceUnavailable, syncTimeout), "starting")
	c.Start()
	r.waitReadyStatus(http.StatusOK, syncTimeout)
	c.WaitInSync(syncTimeout)

	c.Network.Isolate(n, c.Others(n)...)
	require.Contains(t, r.waitReadyStatus(http.StatusServiceUnavailable, readinessTimeout), "leader")
	c.Network.Heal()
	r.waitReadyStatus(http.StatusOK, readinessTimeout)

	for _, other := range c.Others(n) {
		require.NoError(t, other.Process().Pause())
	}
	require.Contains(t, r.waitReadyStatus(http.StatusServiceUnavailable, readinessTimeout), "leader")
	for _, other := range c.Others(n) {
		require.NoError(t, other.Process().Resume())
	}
	r.waitReadyStatus(http.StatusOK, readinessTimeout)
	c.WaitInSync(syncTimeout)

	drain(t, c, n)
	require.Contains(t, r.waitReadyStatus(http.StatusServiceUnavailable, readinessTimeout), "draining")
	undrain(t, c, n)
	r.waitReadyStatus(http.StatusOK, readinessTimeout)

	stoppedAt := time.Now()
	n.Stop()
	r.waitReadyStatus(0, readinessTimeout)
	stop()
	for _, sample := range r.samples {
		if sample.at.After(stoppedAt.Add(healthInterval)) {
			require.NotEqual(t, http.StatusOK, sample.ready.status, "the node reported ready while it was stopping")
		}
	}
}
