package benchmarks

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/streamhouse/streamhouse/integration/harness"
)

// envNeighbour turns the test binary into the neighbour that it describes.
const envNeighbour = "STREAMHOUSE_BENCH_NEIGHBOUR"

// lowestPriority would starve a process beside other tests, so -short does not use it.
const lowestPriority = 19

// A neighbour prints these lines.
const (
	atWork    = "at work\n"
	succeeded = "succeeded\n"
)

// neighbour is a client that may disturb others. It stands for another machine, so it is a process of its own with the lowest priority.
// Inside the benchmark's process it would take the threads of the client that is measured.
type neighbour struct {
	What  string // in the table
	Role  string
	Count int // of the role's connections, streams or bytes
	Addrs []string
	CA    string
	Token string
}

// roles print atWork once the measurement may begin. The process keeps their connections until it is killed.
var roles = map[string]func(neighbour) ([]io.Closer, error){
	"writes": writeGreedily, "connections": connectSilently, "headers": sendLongHeaders, "streams": openStreams,
}

// beNeighbour is the main function of a neighbour.
func beNeighbour(description string) error {
	var n neighbour
	if err := json.Unmarshal([]byte(description), &n); err != nil {
		return err
	}
	open, err := roles[n.Role](n)
	if err != nil {
		return err
	}
	_, err = os.Stdout.WriteString(succeeded)
	idle(context.Background(), time.Hour)
	for _, c := range open {
		err = errors.Join(err, c.Close())
	}
	return err
}

// beside calls measure while the neighbour is at work.
func (n neighbour) beside(b *testing.B, measure func()) {
	b.Helper()
	description, err := json.Marshal(n)
	require.NoError(b, err)
	p := harness.Start(b, harness.Command{
		Name: n.Role, Path: "nice", Args: []string{"-n", strconv.Itoa(pick(lowestPriority, 0)), os.Args[0]}, Env: []string{envNeighbour + "=" + string(description)},
		LogPath: filepath.Join(b.TempDir(), "log"),
	})
	defer p.Kill()
	await := func(line string) {
		harness.Eventually(b, 2*time.Minute, "the neighbour prints "+line, func(context.Context) error {
			if p.Running() && !strings.Contains(p.Log(), line) {
				return errors.New("not yet")
			}
			return nil
		})
		require.True(b, p.Running())
	}
	await(atWork)
	measure()
	inTime := strings.Contains(p.Log(), succeeded)
	await(succeeded)
	require.True(b, inTime || testing.Short(), "a part of its load came after the measurement")
}

// disturbed reports by how much a neighbour raises the p99 of a steady writer: the ratio of the medians of turns with it and without.
func disturbed(b *testing.B, c *harness.Cluster, steady target, n neighbour, bd *bound) {
	b.Helper()
	if !testing.Short() { // it stands for another machine too
		require.NoError(b, unix.Setpriority(unix.PRIO_PGRP, c.Gateway.PID(), lowestPriority))
	}
	w := steady(b, options{window: 5000, recordBytes: 1 << 10, timed: true})
	p99 := func() float64 { return percentile(w.steady(pick(2000, 50), 500), 99) }
	var alone, beside []float64
	for range pick(9, 1) {
		settle(b, c)
		w.steady(pick(500, 1), 500) // the node cleans up after the last turn
		alone = append(alone, p99())
		n.beside(b, func() { beside = append(beside, p99()) })
	}
	b.Logf("%s: %.3g : %.3g ms", n.What, beside, alone)
	tell(line{
		what: "p99 beside " + n.What, value: median(beside) / median(alone), unit: "×", bound: bd,
		medians: fmt.Sprintf("%s : %s ms", short(median(beside)), short(median(alone))),
	})
}
