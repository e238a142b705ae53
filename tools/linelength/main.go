// Command linelength reports the new lines of Go files that are too long. Run it in the root of the repository:
//
//	linelength COMMIT
//
// A line is new unless some Go file of COMMIT has it, apart from whitespace. Code can thus be moved or realigned
// without being reformatted.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: linelength COMMIT")
		os.Exit(2)
	}
	if err := run(context.Background(), ".", os.Args[1], os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "linelength:", err)
		os.Exit(1)
	}
}

// run checks the work tree in dir, including the files that are not committed yet.
func run(ctx context.Context, dir, commit string, stdout io.Writer) error {
	oldText, err := git(ctx, dir, "grep", "--no-color", "--no-line-number", "-h", "-e", "", commit, "--", "*.go")
	if err != nil {
		return fmt.Errorf("read commit %s, which a shallow clone lacks: %w", commit, err)
	}
	old := make(map[string]bool)
	for line := range strings.Lines(oldText) {
		old[collapseSpaces(line)] = true
	}
	names, err := git(ctx, dir, "ls-files", "-z", "--cached", "--others", "--exclude-standard", "--", "*.go")
	if err != nil {
		return err
	}
	found := 0
	for name := range strings.FieldsFuncSeq(names, func(r rune) bool { return r == 0 }) {
		source, err := os.ReadFile(filepath.Join(dir, name))
		if errors.Is(err, fs.ErrNotExist) {
			continue // It is deleted in the work tree.
		}
		if err != nil {
			return err
		}
		for _, l := range longLines(source) {
			if old[collapseSpaces(l.text)] {
				continue
			}
			found++
			if _, err := fmt.Fprintf(stdout, "%s:%d: the line has %d columns; the limit is %d\n", name, l.number, l.columns, l.limit); err != nil {
				return err
			}
		}
	}
	if found > 0 {
		return fmt.Errorf("new lines that are too long: %d", found)
	}
	return nil
}

func collapseSpaces(line string) string { return strings.Join(strings.Fields(line), " ") }

func git(ctx context.Context, dir string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, "git", args...)
	cmd.Dir, cmd.Stderr = dir, os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("git %s: %w", args[0], err)
	}
	return string(out), nil
}
