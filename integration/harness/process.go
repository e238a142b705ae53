package harness

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"
)

// tailBytes is the maximum number of bytes of a process's log that are printed when a test fails.
const tailBytes = 12 << 10

// Process is a child process whose output goes to a file. It is safe for concurrent use.
type Process struct {
	name    string
	logPath string
	cmd     *exec.Cmd
	done    chan struct{}
}

// Command describes a child process.
type Command struct {
	// Name identifies the process in test output.
	Name string
	Path string
	Args []string
	// Env is added to the environment that the child inherits.
	Env []string
	Dir string
	// LogPath is the file to which stdout and stderr are appended.
	LogPath string
	// Output, if set, receives stdout and stderr instead. Its reader is expected to copy them to LogPath.
	Output *os.File
}

// Start starts a child process, which is killed when the test ends. The test fails if the process has reported a data race.
func Start(tb testing.TB, c Command) *Process {
	tb.Helper()
	p, err := start(c)
	if err != nil {
		tb.Fatalf("start %s: %v", c.Name, err)
	}
	tb.Cleanup(func() {
		p.Kill()
		// The race detector lets the process continue and only changes its exit code, which a killed process does not have.
		if _, report, found := strings.Cut(p.Log(), "WARNING: DATA RACE\n"); found {
			report, _, _ = strings.Cut(report, "==================")
			tb.Errorf("%s has a data race:\n%s", p.name, report)
		}
		if tb.Failed() {
			tb.Logf("last log lines of %s:\n%s", p.name, p.LogTail())
		}
	})
	return p
}

func start(c Command) (*Process, error) {
	log, err := os.OpenFile(c.LogPath, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return nil, err
	}
	defer func() { _ = log.Close() }()
	// The child is stopped by an explicit signal, never by a context.
	cmd := exec.CommandContext(context.Background(), c.Path, c.Args...)
	output := cmp.Or(c.Output, log)
	cmd.Stdout, cmd.Stderr = output, output
	cmd.Dir = c.Dir
	cmd.Env = append(ChildEnv(), c.Env...)
	cmd.SysProcAttr = childAttributes()
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	p := &Process{name: c.Name, logPath: c.LogPath, cmd: cmd, done: make(chan struct{})}
	go func() {
		defer close(p.done) // Kill and Wait block on this channel.
		_ = cmd.Wait()
	}()
	return p, nil
}

// ChildEnv returns the environment of this process without the variables that configure a node or its object store.
func ChildEnv() []string {
	var env []string
	for _, kv := range os.Environ() {
		switch prefix, _, _ := strings.Cut(kv, "_"); prefix {
		case "STREAMHOUSE", "AWS", "AZURE", "GOOGLE", "STORAGE":
		default:
			env = append(env, kv)
		}
	}
	return env
}

// Done returns a channel that is closed when the process has exited.
func (p *Process) Done() <-chan struct{} { return p.done }

// Running reports whether the process is still running.
func (p *Process) Running() bool {
	select {
	case <-p.done:
		return false
	default:
		return true
	}
}

// PID returns the process id.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// ExitCode returns the exit code, or -1 if a signal killed the process. Call it only after the process has exited.
func (p *Process) ExitCode() int { return p.cmd.ProcessState.ExitCode() }

// Kill sends SIGKILL to the process group and waits for the process to exit.
func (p *Process) Kill() {
	if p.Running() {
		_ = syscall.Kill(-p.PID(), syscall.SIGKILL)
	}
	<-p.done
}

// Signal sends a signal. It does nothing if the process has exited.
func (p *Process) Signal(s syscall.Signal) error {
	if err := p.cmd.Process.Signal(s); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("signal %s: %w", p.name, err)
	}
	return nil
}

// Pause freezes the process with SIGSTOP, and waits until it has stopped. The signal takes effect only when the kernel
// runs the thread that receives it. On a busy machine, the other threads can serve a request before then.
func (p *Process) Pause() error {
	if err := p.Signal(syscall.SIGSTOP); err != nil {
		return err
	}
	timeout := time.After(stopTimeout)
	for hasRunningThreads(p.PID()) {
		select {
		case <-time.After(time.Millisecond): // The interval of Poll would lengthen a short pause.
		case <-p.done:
			return nil
		case <-timeout:
			return fmt.Errorf("%s has not stopped within %v of SIGSTOP", p.name, stopTimeout)
		}
	}
	return nil
}

// Resume continues a paused process.
func (p *Process) Resume() error { return p.Signal(syscall.SIGCONT) }

// Terminate sends SIGTERM and then calls Wait.
func (p *Process) Terminate(timeout time.Duration) error {
	if err := p.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	return p.Wait(timeout)
}

// Wait waits for the process to exit. It returns an error on timeout or if the exit code is not zero.
func (p *Process) Wait(timeout time.Duration) error {
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case <-p.done:
	case <-timer.C:
		return fmt.Errorf("%s is still running after %v", p.name, timeout)
	}
	if code := p.ExitCode(); code != 0 {
		return fmt.Errorf("%s exited with code %d: %s", p.name, code, p.cmd.ProcessState)
	}
	return nil
}

// Log returns the output of the process so far.
func (p *Process) Log() string {
	b, err := os.ReadFile(p.logPath)
	if err != nil {
		return err.Error()
	}
	return string(b)
}

// LogTail returns the end of the process's output.
func (p *Process) LogTail() string {
	b := []byte(p.Log())
	if len(b) <= tailBytes {
		return string(b)
	}
	b = b[len(b)-tailBytes:]
	if i := bytes.IndexByte(b, '\n'); i >= 0 {
		b = b[i+1:]
	}
	return "…\n" + string(b)
}

// logDir returns the directory for a test's log files. `go test -artifacts` preserves it.
func logDir(tb testing.TB) string {
	tb.Helper()
	dir := tb.ArtifactDir()
	if err := os.MkdirAll(dir, 0o700); err != nil {
		tb.Fatal(err)
	}
	return dir
}

// command runs a system command. If the command fails, the error includes its output.
func command(name string, args ...string) error {
	out, err := exec.Command(name, args...).CombinedOutput() //nolint:gosec,noctx // the harness's own arguments
	if err != nil {
		return fmt.Errorf("%s %s: %w: %s", name, strings.Join(args, " "), err, strings.TrimSpace(string(out)))
	}
	return nil
}
