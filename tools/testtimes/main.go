// Command testtimes runs `go test -json`, prints what `go test` would have printed, and appends the duration of each
// top-level test to a file. tools/stages.sh reports the slowest tests of a stage from that file.
//
//	testtimes FILE go test -json ARGUMENTS...
//
// Each line of the file has the seconds, the package and the name of a test.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
)

const module = "github.com/streamhouse/streamhouse/"

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "testtimes:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	if len(args) < 2 {
		return errors.New("usage: testtimes FILE go test -json ARGUMENTS")
	}
	times, err := os.OpenFile(args[0], os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(context.Background(), args[1], args[2:]...)
	cmd.Stderr = os.Stderr
	events, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err == nil {
		err = errors.Join(convert(events, os.Stdout, times, slices.Contains(args, "-v")), cmd.Wait())
	}
	return errors.Join(err, times.Close())
}

// event is a line of `go test -json`.
type event struct {
	Action, Package, Test, Output string
	Elapsed                       float64
}

// convert prints the output of the events to out, and the durations to times. Unless verbose is set, it omits the output
// of the tests that pass.
func convert(events io.Reader, out, times io.Writer, verbose bool) error {
	// A panic or a timeout ends a package without a result for its running tests, so the output is held for each package,
	// in its original order, until the result of its test or of the package is known.
	held := make(map[string][]event)
	// The duration of a test excludes its parallel subtests, so a test counts as long as its slowest part.
	slowest := make(map[string]float64)
	// The panic of a timeout can be attributed to a test that has just passed.
	panicked := make(map[string]bool)
	lines := bufio.NewScanner(events)
	lines.Buffer(nil, 1<<30)
	for lines.Scan() {
		var e event
		if json.Unmarshal(lines.Bytes(), &e) != nil {
			e.Output = lines.Text() + "\n"
		}
		test, _, isSubtest := strings.Cut(e.Test, "/")
		ended := e.Action == "pass" || e.Action == "fail" || e.Action == "skip"
		name := strings.TrimPrefix(e.Package, module) + " " + test
		slowest[name] = max(slowest[name], e.Elapsed)
		switch {
		case e.Output != "" && (verbose || e.Package == ""): // The compiler's messages have no package.
			_, _ = io.WriteString(out, e.Output)
		case e.Output != "" && e.Output != "PASS\n":
			e.Test = test
			panicked[name] = panicked[name] || strings.HasPrefix(e.Output, "panic: ")
			held[e.Package] = append(held[e.Package], e)
		case ended && test == "":
			for _, h := range held[e.Package] {
				_, _ = io.WriteString(out, h.Output)
			}
			delete(held, e.Package)
		case ended && !isSubtest:
			if e.Action != "fail" && !panicked[name] {
				held[e.Package] = slices.DeleteFunc(held[e.Package], func(h event) bool { return h.Test == test })
			}
			if _, err := fmt.Fprintf(times, "%.2f %s\n", slowest[name], name); err != nil {
				return err
			}
		}
	}
	return lines.Err()
}
