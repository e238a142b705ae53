// Command seeded prepares a build of the simulation in which a seed replays. It writes patched copies of a few files of
// the installed packages runtime and os to the directory that its argument names, and prints the flags for go test. The
// installed files do not change.
//
// If the toolchain cannot be patched, the command says why and prints no flags, so the simulation still runs.
// docs/internals/adr/0015-simulation.md explains the design.
package main

import (
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

var (
	//go:embed runtime.go.txt
	runtimeAdditions string
	//go:embed os.go.txt
	osAdditions string
)

// patches lists the changes to the installed source. They add no lines, so stack traces still match it.
var patches = []struct{ file, old, replacement string }{
	// The hash function of maps and the address of the heap are the same in every process.
	{"runtime/rand.go", "globalRand.state.Init(*seed)", "globalRand.state.Init([32]byte{})"},
	// Map iteration, select, simultaneous timers and math/rand draw from the seed.
	{"runtime/synctest.go", "func synctestRun(f func()) {", "func synctestRun(f func()) { seededBubbleStart(); defer seededBubbleEnd()"},
	// The system monitor preempts goroutines and switches threads by real time.
	{"runtime/proc.go", "\tif haveSysmon {", "\tif haveSysmon && seeded() == \"\" {"},
	// Packages are initialized on a locked thread. If one waits, the runtime needs another thread, and whether it finds an
	// idle one or allocates a new one is a race that shifts all later addresses.
	{"runtime/proc.go", "needUnlock := true", `needUnlock := true; if seeded() != "" { unlockOSThread() }`},
	{"runtime/proc.go", "needUnlock = false", `needUnlock = false; if seeded() != "" { lockOSThread() }`},
	// Without preemption, all seeds would run ready goroutines in the same order.
	{"runtime/proc.go", "const randomizeScheduler = raceenabled", "const randomizeScheduler = true"},
	// A mutex changes the order of its waiters once one of them has waited for a real millisecond.
	{"runtime/sema.go", "func internal_sync_nanotime() int64 {", "func internal_sync_nanotime() int64 { if b := getg().bubble; b != nil { return b.now }"},
	// The host name, the process ID, the path of the binary and the cgroups end up in strings, whose lengths shift all
	// later addresses. A seed that has failed on one machine could then pass on another.
	{"os/sys.go", "return hostname()", `if seeded() { return "simulation", nil }; return hostname()`},
	{"os/exec.go", "return syscall.Getpid()", "if seeded() { return 1 }; return syscall.Getpid()"},
	{"os/file.go", "return readlink(name)", `if seededHides(name) { return "", ErrNotExist }; return readlink(name)`},
	{"os/file.go", "f, err := openFileNolog(", "if seededHides(name) { return nil, ErrNotExist }; f, err := openFileNolog("},
}

func main() {
	overlay, err := writeOverlay(context.Background(), os.Args[1:])
	if err != nil {
		fmt.Fprintln(os.Stderr, "seeds will not replay exactly:", err)
		return
	}
	fmt.Printf("-overlay=%s -seeded\n", overlay)
}

// writeOverlay writes the patched files, and returns the path of the file for go build -overlay.
func writeOverlay(ctx context.Context, args []string) (string, error) {
	if len(args) != 1 {
		return "", errors.New("usage: seeded DIRECTORY")
	}
	dir := args[0]
	source, moduleCache, err := locateSource(ctx)
	if err != nil {
		return "", err
	}
	if strings.HasPrefix(source, moduleCache+string(filepath.Separator)) {
		return "", errors.New("an overlay cannot patch a toolchain in the module cache; install the version of Go that go.mod names")
	}
	files, err := patch(source)
	if err != nil {
		return "", err
	}
	err = os.MkdirAll(dir, 0o750)
	replace := make(map[string]string)
	for name, text := range files {
		path := filepath.Join(dir, strings.ReplaceAll(name, "/", "-")+".txt") // the suffix keeps the copies out of ./...
		replace[filepath.Join(source, name)] = path
		err = errors.Join(err, os.WriteFile(path, []byte(text), 0o600))
	}
	overlay := filepath.Join(dir, "overlay.json")
	text, jsonErr := json.Marshal(map[string]any{"Replace": replace})
	return overlay, errors.Join(err, jsonErr, os.WriteFile(overlay, text, 0o600))
}

func locateSource(ctx context.Context) (source, moduleCache string, err error) {
	out, err := exec.CommandContext(ctx, "go", "env", "GOROOT", "GOMODCACHE").Output()
	if err != nil {
		return "", "", fmt.Errorf("go env: %w", err)
	}
	root, moduleCache, _ := strings.Cut(strings.TrimSpace(string(out)), "\n")
	return filepath.Join(root, "src"), moduleCache, nil
}

// patch returns the new and the changed files of the standard library in the directory source, by their relative paths.
func patch(source string) (map[string]string, error) {
	files := map[string]string{"runtime/zseeded.go": runtimeAdditions, "os/zseeded.go": osAdditions}
	for _, p := range patches {
		if files[p.file] == "" {
			text, err := os.ReadFile(filepath.Join(source, p.file))
			if err != nil {
				return nil, err
			}
			files[p.file] = string(text)
		}
		if n := strings.Count(files[p.file], p.old); n != 1 {
			return nil, fmt.Errorf("%s contains %q %d times; expected once", p.file, p.old, n)
		}
		files[p.file] = strings.Replace(files[p.file], p.old, p.replacement, 1)
	}
	return files, nil
}
