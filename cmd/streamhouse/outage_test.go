package main

import (
	"context"
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/internal/pause"
)

// pauseNodes makes the nodes accept connections without responding, as the kernel does for a paused process.
func (s *shell) pauseNodes(d time.Duration) {
	var wg sync.WaitGroup
	s.t.Cleanup(wg.Wait)
	dial, resumeAt := s.dial, time.Now().Add(d)
	s.dial = func(ctx context.Context, addr string) (net.Conn, error) {
		if !time.Now().Before(resumeAt) {
			return dial(ctx, addr)
		}
		near, far := net.Pipe()
		wg.Go(func() { _, _ = io.Copy(io.Discard, far) })
		return near, nil
	}
}

func TestCommandWaitsForPausedNodes(t *testing.T) {
	const addrs = "n1.test:1,n2.test:1,n3.test:1"
	for timeout, message := range map[time.Duration]string{
		20 * time.Second: "n1.test:1 accepted the connection but did not respond",
		4 * time.Second:  "timed out while connecting to n1.test:1",
	} {
		testVirtual(t, func(t *testing.T, s *shell) {
			s.pauseNodes(time.Hour)
			started := time.Now()
			r := s.run("", "topic", "list", "--addr", addrs, "--timeout", timeout.String())
			require.Equal(t, exitFailed, r.code)
			require.Equal(t, timeout, time.Since(started))
			require.Contains(t, r.stderr, "streamhouse: "+message)
		})
	}
	testVirtual(t, func(_ *testing.T, s *shell) {
		s.pauseNodes(12 * time.Second)
		s.ok("", "topic", "create", "events", "--addr", addrs, "--timeout", "20s")
	})
}

func TestProduceSaysWhatItWaitsFor(t *testing.T) {
	for method, tt := range map[string]struct {
		args   []string
		notice string
	}{
		"InitProducer":       {[]string{"t"}, "records are not being acknowledged; retrying: "},
		"write":              {[]string{"t"}, "records are not being acknowledged; retrying: "},
		"CreateTopic":        {[]string{"new", "--create", "1"}, "still waiting to find or create topic new"},
		"ProduceConditional": {[]string{"t", "--partition", "0", "--expected-offset", "1"}, "still waiting to write to topic t"},
	} {
		t.Run(method, func(t *testing.T) {
			testVirtual(t, func(t *testing.T, s *shell) {
				var outageEnd time.Time
				s.node.Before = func(called string) error {
					if called != method {
						return nil
					}
					return pause.For(t.Context(), time.Until(outageEnd))
				}
				r := s.run("a\n", "produce", "t", "--create", "1")
				require.Equal(t, exitOK, r.code, r.stderr)
				require.NotContains(t, r.stderr, tt.notice)

				outageEnd = time.Now().Add(8 * time.Second)
				r = s.run("b\n", append([]string{"produce"}, tt.args...)...)
				require.Equal(t, exitOK, r.code, r.stderr)
				require.Contains(t, r.stderr, tt.notice)
			})
		})
	}
}

func TestClusterIDVariableIsValidated(t *testing.T) {
	t.Setenv(envClusterID, "prod cluster")
	r := newShell(t).run("", "topic", "list")
	require.Equal(t, exitUsage, r.code)
	require.Contains(t, r.stderr, envClusterID)
}
