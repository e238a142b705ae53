// Command seeded prepares a build of the simulation in which a seed replays. It writes patched copies of a few files of
// the installed Go runtime to the directory that its argument names, and prints the flags for go test. The installed
// files do not change.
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

//go:embed runtime.go.txt
var additions string

// patches lists the changes to package runtime. They add no lines, so stack traces still match the installed source.
var patches = []struct{ file, old, replacement string }{
	// The hash function of maps and the address of the heap are the same in every process.
	{"rand.go", "globalRand.state.Init(*seed)", "globalRand.state.Init([32]byte{})"},
	// Map iteration, select, simultaneous timers and math/rand draw from the seed.
	{"synctest.go", "func synctestRun(f func()) {", "func synctestRun(f func()) { seededBubbleStart(); defer seededBubbleEnd()"},
	// The system monitor preempts goroutines and switches threads by real time.
	{"proc.go", "\tif haveSysmon {", "\tif haveSysmon && seeded() == \"\" {"},
	// Packages are initialized on a locked thread. If one waits, the runtime needs another thread, and whether it finds an
	// idle one or allocates a new one is a race that shifts all later addresses.
	{"proc.go", "needUnlock := true", `needUnlock := true; if seeded() != "" { unlockOSThread() }`},
	{"proc.go", "needUnlock = false", `needUnlock = false; if seeded() != "" { lockOSThread() }`},
	// Without preemption, all seeds would run ready goroutines in the same order.
	{"proc.go", "const randomizeScheduler = raceenabled", "const randomizeScheduler = true"},
	// A mutex changes the order of its waiters once one of them has waited for a real millisecond.
	{"sema.go", "func internal_sync_nanotime() int64 {", "func internal_sync_nanotime() int64 { if b := getg().bubble; b != nil { return b.now }"},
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
	source, moduleCache, err := locateRuntime(ctx)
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
		path := filepath.Join(dir, name+".txt") // the suffix keeps the copies out of ./...
		replace[filepath.Join(source, name)] = path
		err = errors.Join(err, os.WriteFile(path, []byte(text), 0o600))
	}
	overlay := filepath.Join(dir, "overlay.json")
	text, jsonErr := json.Marshal(map[string]any{"Replace": replace})
	return overlay, errors.Join(err, jsonErr, os.WriteFile(overlay, text, 0o600))
}

func locateRuntime(ctx context.Context) (source, moduleCache string, err error) {
	out, err := exec.CommandContext(ctx, "go", "env", "GOROOT", "GOMODCACHE").Output()
	if err != nil {
		return "", "", fmt.Errorf("go env: %w", err)
	}
	root, moduleCache, _ := strings.Cut(strings.TrimSpace(string(out)), "\n")
	return filepath.Join(root, "src", "runtime"), moduleCache, nil
}

// patch returns the new and the changed files of the runtime in the directory source, by name.
func patch(source string) (map[string]string, error) {
	files := map[string]string{"zseeded.go": additions}
	for _, p := range patches {
		if files[p.file] == "" {
			text, err := os.ReadFile(filepath.Join(source, p.file))
			if err != nil {
				return nil, err
			}
			files[p.file] = string(text)
		}
		if n := strings.Count(files[p.file], p.old); n != 1 {
			return nil, fmt.Errorf("runtime/%s contains %q %d times; expected once", p.file, p.old, n)
		}
		files[p.file] = strings.Replace(files[p.file], p.old, p.replacement, 1)
	}
	return files, nil
}
