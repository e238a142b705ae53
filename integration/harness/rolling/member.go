package rolling

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/integration/harness/install"
	"github.com/streamhouse/streamhouse/integration/harness/kafka"
)

const librdkafkaVersion = "2.16.2"

// Member describes a member of a [Group]. It commits synchronously as it reads, and otherwise keeps its library's
// defaults.
type Member struct {
	Library Library
	// Classic selects the classic protocol instead of that of KIP-848.
	Classic bool
	// Cooperative gives a classic member the cooperative sticky assignor instead of the eager range assignor.
	Cooperative bool
}

func (m Member) protocol() string {
	if m.Classic {
		return "classic"
	}
	return "consumer"
}

// Library starts a member, and returns a function that closes it. The member stops at the end of the test in any case.
type Library func(testing.TB, process) (stop func() error, err error)

// process is what a library needs to run one member.
type process struct {
	Member
	Config
	name, instance string
	journal        *os.File
}

func (p process) report(event string, fields ...any) {
	line := fmt.Sprintln(append([]any{time.Now().UnixMicro(), p.name, event}, fields...)...)
	// A missing line makes the checks fail.
	_, _ = p.journal.WriteString(strings.ReplaceAll(strings.TrimSpace(line), "\n", " ") + "\n")
}

// run calls poll until the member is stopped or poll fails, and then closes the consumer.
func (p process) run(tb testing.TB, poll func(context.Context) error, closeConsumer func() error) (stop func() error) {
	tb.Helper()
	ctx, cancel := context.WithCancel(tb.Context())
	var loop sync.WaitGroup
	loop.Go(func() {
		for ctx.Err() == nil {
			if err := poll(ctx); err != nil && ctx.Err() == nil {
				p.report("die", err)
				return
			}
		}
	})
	stop = sync.OnceValue(func() error {
		cancel()
		loop.Wait()
		return closeConsumer()
	})
	tb.Cleanup(func() { _ = stop() }) // A member that is still running belongs to a test that has failed.
	return stop
}

// commitContext returns a context that outlives the request to stop. A commit that is abandoned could otherwise reach
// the coordinator after the member's successor has committed.
func commitContext(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.WithoutCancel(ctx), timeout)
}

// FranzGo runs members with franz-go.
func FranzGo(tb testing.TB, p process) (stop func() error, err error) {
	tb.Helper()
	callback := func(event string) func(context.Context, *kgo.Client, map[string][]int32) {
		return func(_ context.Context, _ *kgo.Client, partitions map[string][]int32) {
			for _, number := range partitions[p.Name] {
				p.report(event, number)
			}
		}
	}
	opts := []kgo.Opt{
		kgo.SeedBrokers(p.Addrs...), kgo.ConsumerGroup(p.Name), kgo.ConsumeTopics(p.Name), kgo.DisableAutoCommit(), kgo.BlockRebalanceOnPoll(),
		kgo.OnPartitionsAssigned(callback("assign")), kgo.OnPartitionsRevoked(callback("revoke")), kgo.OnPartitionsLost(callback("lose")),
	}
	if !p.Classic {
		opts = append(opts, kgo.ServerSideBalancer())
	} else if !p.Cooperative {
		opts = append(opts, kgo.Balancers(kgo.RangeBalancer()))
	}
	if p.instance != "" {
		opts = append(opts, kgo.InstanceID(p.instance))
	}
	if p.Heartbeat > 0 {
		// By default, a member would find a new leader only after five seconds.
		opts = append(opts, kgo.HeartbeatInterval(p.Heartbeat), kgo.MetadataMinAge(p.Heartbeat))
	}
	cl, err := kgo.NewClient(opts...)
	if err != nil {
		return nil, err
	}
	return p.run(tb, func(ctx context.Context) error {
		defer cl.AllowRebalance()
		fetches := cl.PollFetches(ctx)
		ends := make(map[int32]int64)
		fetches.EachRecord(func(r *kgo.Record) {
			p.report("read", r.Partition, r.Offset)
			ends[r.Partition] = r.Offset + 1
		})
		ctx, cancel := commitContext(ctx)
		defer cancel()
		if len(ends) > 0 && cl.CommitRecords(ctx, fetches.Records()...) == nil {
			p.reportCommits(ends)
		}
		// franz-go also returns the errors from which it recovers, such as those of a connection to a killed node.
		err := fetches.Err()
		if _, disconnected := errors.AsType[*net.OpError](err); p.Faults || disconnected || errors.Is(err, io.EOF) {
			return nil
		}
		return err
	}, func() error {
		cl.Close()
		return nil
	}), nil
}

func (p process) reportCommits(ends map[int32]int64) {
	for number, end := range ends {
		p.report("commit", number, end)
	}
}

// GoClient runs members with StreamHouse's own client, which has no classic protocol.
func GoClient(c *client.Client) Library {
	return func(tb testing.TB, p process) (func() error, error) {
		tb.Helper()
		callback := func(event string) func(context.Context, []client.TopicPartition) {
			return func(_ context.Context, partitions []client.TopicPartition) {
				for _, tp := range partitions {
					p.report(event, tp.Partition)
				}
			}
		}
		cfg := client.ConsumerConfig{
			Group: p.Name, Topics: []string{p.Name}, InstanceID: p.instance, ManualCommit: true,
			OnAssigned: callback("assign"), OnRevoked: callback("revoke"), OnLost: callback("lose"),
		}
		if p.Heartbeat > 0 && !p.Faults {
			cfg.SessionTimeout = 12 * time.Second // The heartbeat interval is a sixth of it.
		}
		consumer, err := client.NewConsumer(c, cfg)
		if err != nil {
			return nil, err
		}
		return p.run(tb, func(ctx context.Context) error {
			records, err := consumer.Poll(ctx)
			ends := make(map[int32]int64)
			for _, r := range records {
				p.report("read", r.Partition, r.Offset)
				ends[r.Partition] = r.Offset + 1
			}
			ctx, cancel := commitContext(ctx)
			defer cancel()
			if len(ends) > 0 && consumer.Commit(ctx) == nil {
				p.reportCommits(ends)
			}
			return err
		}, func() error {
			ctx, cancel := commitContext(tb.Context())
			defer cancel()
			if err := consumer.Close(ctx); !p.Faults || !errors.Is(err, client.ErrNotOwned) {
				return err
			}
			return nil
		}), nil
	}
}

// Java installs the Java client, and runs each member in a JVM of its own.
func Java(tb testing.TB) Library {
	tb.Helper()
	const assignors = "org.apache.kafka.clients.consumer."
	command := install.Java(tb, kafka.Version(), source(tb, "Member.java"))
	return program(harness.Command{Path: command[0], Args: command[1:]}, assignors+"RangeAssignor", assignors+"CooperativeStickyAssignor")
}

// Librdkafka installs confluent-kafka for Python, and runs each member in a process of its own.
func Librdkafka(tb testing.TB) Library {
	tb.Helper()
	python, packages := install.Pip(tb, "confluent-kafka-"+librdkafkaVersion, "confluent-kafka=="+librdkafkaVersion)
	command := harness.Command{Path: python, Args: []string{source(tb, "member.py")}, Env: []string{"PYTHONPATH=" + packages}}
	return program(command, "range", "cooperative-sticky")
}

func source(tb testing.TB, name string) string {
	tb.Helper()
	root, err := harness.Root()
	require.NoError(tb, err)
	return filepath.Join(root, "integration", "harness", "rolling", "testdata", name)
}

// program returns a library that runs a program in testdata. eager and cooperative are its names for the assignors.
func program(base harness.Command, eager, cooperative string) Library {
	return func(tb testing.TB, p process) (func() error, error) {
		tb.Helper()
		command, stopFile := base, p.journal.Name()+"."+p.name
		command.Name, command.LogPath = p.name, stopFile+".log"
		command.Args = slices.Concat(base.Args, []string{
			p.journal.Name(), p.name, p.Name, "bootstrap.servers=" + strings.Join(p.Addrs, ","), "group.id=" + p.Name,
			"group.protocol=" + p.protocol(), "auto.offset.reset=earliest", "enable.auto.commit=false",
		})
		if p.instance != "" {
			command.Args = append(command.Args, "group.instance.id="+p.instance)
		}
		if p.Classic {
			assignor := eager
			if p.Cooperative {
				assignor = cooperative
			}
			command.Args = append(command.Args, "partition.assignment.strategy="+assignor)
			if p.Heartbeat > 0 {
				command.Args = append(command.Args, fmt.Sprint("heartbeat.interval.ms=", p.Heartbeat.Milliseconds()))
			}
		}
		child := harness.Start(tb, command)
		return func() error { return errors.Join(os.WriteFile(stopFile, nil, 0o600), child.Wait(timeout)) }, nil
	}
}
