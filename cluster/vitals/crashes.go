package vitals

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/streamhouse/streamhouse/internal/disk"
)

// maxCrashes limits the history of crashes. The wait of a recovery stops growing well before that.
const maxCrashes = 16

// runFile is the content of a file that exists from a node's start until its graceful shutdown.
type runFile struct {
	// Crashes holds the times at which the node started after a crash, the oldest first.
	Crashes []time.Time `json:"crashes"`
}

// recordStart creates the file of a run, and returns the crashes since the last graceful shutdown. They are valid even if
// the file cannot be written.
func recordStart(path string) ([]time.Time, error) {
	var run runFile
	data, err := os.ReadFile(path)
	if err == nil {
		if json.Unmarshal(data, &run) != nil {
			run = runFile{} // The existence of the file still proves the last crash.
		}
		// A crash from a clock that was ahead would keep the node from leading until the real time has caught up.
		run.Crashes = slices.DeleteFunc(run.Crashes, time.Now().Before)
		run.Crashes = append(run.Crashes[max(len(run.Crashes)+1-maxCrashes, 0):], time.Now())
	} else if !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if data, err = json.Marshal(run); err != nil {
		return run.Crashes, err
	}
	return run.Crashes, disk.WriteFile(path, data, 0o644)
}

// RecordShutdown records that a run has ended with a graceful shutdown, which clears the history of crashes. path is
// Config.RunFile.
func RecordShutdown(path string) error {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
