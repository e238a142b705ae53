package benchmarks

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// envConsumer makes the test binary run a consumer. Its value is a topic and the nodes' addresses, separated by commas.
const envConsumer = "STREAMHOUSE_BENCH_CONSUMER"

// consumerProcess is the Go client's consumer in a process of its own. In the benchmark's process, its CPU time would
// be less than the variation of the producer's.
type consumerProcess struct {
	cmd     *exec.Cmd
	records *bufio.Reader
	kill    context.CancelFunc
}

func startConsumerProcess(b *testing.B, c *harness.Cluster, topic string) *consumerProcess {
	b.Helper()
	self, err := os.Executable()
	require.NoError(b, err)
	ctx, kill := context.WithCancel(b.Context())
	cmd := exec.CommandContext(ctx, self)
	cmd.Env, cmd.Stderr = append(os.Environ(), envConsumer+"="+topic+","+strings.Join(c.Addrs(), ",")), os.Stderr
	_, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	require.NoError(b, errors.Join(inErr, outErr, cmd.Start()))
	return &consumerProcess{cmd, bufio.NewReader(out), kill}
}

// poll delivers one record, with only the scheduled time as its value.
func (p *consumerProcess) poll(ctx context.Context, f func(int32, int64, []byte)) error {
	defer context.AfterFunc(ctx, p.kill)()
	var r client.Record
	if _, err := fmt.Fscanf(p.records, "%d %d %x\n", &r.Partition, &r.Offset, &r.Value); err != nil {
		return errors.Join(err, ctx.Err())
	}
	f(r.Partition, r.Offset, r.Value)
	return nil
}

func (p *consumerProcess) close() {
	p.kill()
	_ = p.cmd.Wait() // It reports the kill.
}

// runConsumer prints a line for each record. It stops at the end of its input, so it does not outlive the benchmark.
func runConsumer(description string) error {
	fields := strings.Split(description, ",")
	cl, err := client.New(client.Config{Addrs: fields[1:]})
	if err != nil {
		return err
	}
	r, err := client.NewConsumer(cl, client.ConsumerConfig{Topics: fields[:1]})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(context.Background())
	go func() { // It ends with the process.
		defer cancel()
		_, _ = os.Stdin.Read(make([]byte, 1))
	}()
	out := bufio.NewWriter(os.Stdout)
	for err == nil {
		err = goConsumer{cl, r}.poll(ctx, func(partition int32, offset int64, value []byte) {
			_, _ = fmt.Fprintf(out, "%d %d %x\n", partition, offset, value[:8]) // Flush reports the error.
		})
		err = errors.Join(err, out.Flush())
	}
	return err
}
