package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// runner builds and runs tests. It is safe for concurrent use.
type runner struct {
	root string
	// tmp is the directory for builds.
	tmp string
	// timeout limits one run of a test. If the test's process is still running killGrace after the timeout, it is
	// killed.
	timeout time.Duration
}

const killGrace = 30 * time.Second

// outcome is the result of a test that ran.
type outcome struct {
	failed bool
	took   time.Duration
	output string
}

var (
	errBuild  = errors.New("does not build")
	errNotRun = errors.New("the test did not run")
)

// build builds a package's test binary, using overlay unless it is empty.
func (r *runner) build(ctx context.Context, dir, overlay, binary string) error {
	cmd := exec.CommandContext(ctx, "go", "test", "-c", "-vet=off", "-ldflags=-s", "-o", binary, ".")
	cmd.Dir = filepath.Join(r.root, dir)
	cmd.Env = environment(overlay)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s %w: %w: %s", dir, errBuild, err, lastLines(string(out), 10))
	}
	return nil
}

// environment returns the environment for a build or a test. It sets the overlay in GOFLAGS, so that go commands run by
// a test use it too.
func environment(overlay string) []string {
	env := os.Environ()
	if overlay != "" {
		env = append(env, "GOFLAGS="+strings.TrimSpace(os.Getenv("GOFLAGS")+" -overlay="+overlay))
	}
	return env
}

// run runs one test from a binary. It returns an error only if the test did not run. A failed test is reported in the
// outcome.
func (r *runner) run(ctx context.Context, t test, overlay, binary string) (outcome, error) {
	ctx, cancel := context.WithTimeout(ctx, r.timeout+killGrace)
	defer cancel()
	args := append([]string{"-test.run=^" + t.name + "$", "-test.v", "-test.count=1", "-test.timeout=" + r.timeout.String()}, strings.Fields(t.args)...)
	cmd := exec.CommandContext(ctx, binary, args...)
	cmd.Dir = filepath.Join(r.root, t.dir)
	cmd.Env = environment(overlay)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	started := time.Now()
	err := cmd.Run()
	if cmd.Process != nil {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // kill any processes that the test left running
	}
	o := outcome{failed: err != nil, took: time.Since(started), output: out.String()}
	return o, checkTestRan(t, o)
}

// checkTestRan returns an error unless the output shows that the named test itself passed or failed.
func checkTestRan(t test, o outcome) error {
	started := strings.Contains(o.output, "=== RUN   "+t.name+"\n")
	passed := strings.Contains(o.output, "--- PASS: "+t.name+" ")
	failed := strings.Contains(o.output, "--- FAIL: "+t.name+" ") || strings.Contains(o.output, "panic: ") || strings.Contains(o.output, "fatal error: ")
	if !started || o.failed && !failed || !o.failed && !passed {
		return fmt.Errorf("%s: %w: %s", t, errNotRun, lastLines(o.output, 10))
	}
	return nil
}

func lastLines(s string, n int) string {
	lines := strings.Split(strings.TrimSpace(s), "\n")
	return strings.Join(lines[max(0, len(lines)-n):], "\n")
}
