package sicknode

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	grpcstatus "google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/integration/harness/faultydisk"
)

// eachPeer calls f for n2 and n3. The network faults spare n1's links to the clients, Prometheus and the object store.
func (c *cluster) eachPeer(f func(peer *harness.Node) error) {
	require.NoError(c.tb, errors.Join(f(c.n2), f(c.n3)))
}

func dropLargePackets(c *cluster) {
	c.eachPeer(func(peer *harness.Node) error {
		return errors.Join(c.Hosts.DropLarge(c.n1, peer, 1400), c.Hosts.DropLarge(peer, c.n1, 1400))
	})
}

// shapeLinks gives each direction of n1's network interface a shaper.
func shapeLinks(newShaper func() harness.Shaper) func(*cluster) {
	return func(c *cluster) {
		out, in := newShaper(), newShaper()
		c.eachPeer(func(peer *harness.Node) error {
			return errors.Join(c.Hosts.Shape(c.n1, peer, out), c.Hosts.Shape(peer, c.n1, in))
		})
	}
}

func losePackets(c *cluster) { require.NoError(c.tb, c.Hosts.DropRandomly(c.n1, 0.3)) }

func cutLink(c *cluster) { require.NoError(c.tb, c.Hosts.Isolate(c.n1, c.n2)) }

func cutLinkOneWay(c *cluster) { require.NoError(c.tb, c.Hosts.Cut(c.n1, c.n2)) }

func cutOutbound(c *cluster) {
	c.eachPeer(func(peer *harness.Node) error { return c.Hosts.Cut(c.n1, peer) })
}

func cutInbound(c *cluster) {
	c.eachPeer(func(peer *harness.Node) error { return c.Hosts.Cut(peer, c.n1) })
}

// loseStore also registers a schema, because the uploads of all nodes wait until the metadata leader has saved it.
func loseStore(c *cluster) {
	c.onHeal(c.Proxy.Inject(harness.ProxyFault{From: c.n1, Status: http.StatusForbidden}))
	harness.Eventually(c.tb, timeout, "a schema is registered", func(ctx context.Context) error {
		_, err := c.n3.RegisterAvro(ctx, "unrelated-value", `"string"`)
		return err
	})
}

func stopStore(c *cluster) { c.onHeal(c.Proxy.Down()) }

func starve(c *cluster) {
	p := c.n1.Process()
	c.onHeal(c.background(func(ctx context.Context) {
		var err error
		for ctx.Err() == nil && err == nil {
			err = p.Pause()
			wait(ctx, 2700*time.Millisecond)
			err = errors.Join(err, p.Resume())
			wait(ctx, 300*time.Millisecond)
		}
		assert.NoError(c.tb, err)
	}))
}

// crashRepeatedly lets n1 run long enough between its crashes for a scrape, and for the controller to give it leaders.
func crashRepeatedly(c *cluster) {
	for i := range 3 {
		if i > 0 {
			wait(c.tb.Context(), 10*time.Second)
		}
		c.faultTime = time.Now()
		c.n1.Kill()
		c.n1.Start()
		c.WaitInSync(timeout)
	}
}

func freezeDisk(c *cluster) func() {
	disk := harness.NewDisk(c.tb, 2<<30)
	c.n1.Dir = disk.Dir
	return func() {
		disk.Stall()
		c.onHeal(disk.Resume)
	}
}

func slowDisk(c *cluster) func() {
	disk := faultydisk.New(c.tb)
	c.n1.Dir = disk.Dir
	return func() {
		disk.Fail(faultydisk.Fault{Op: faultydisk.Sync, Delay: 300 * time.Millisecond})
		c.onHeal(disk.Heal)
	}
}

// stallLog also restarts a peer, which makes n1 log from Raft's loops and from gossip.
func stallLog(c *cluster) func() {
	pipe := c.n1.PipeLog()
	return func() {
		c.onHeal(pipe.Stall())
		c.restart(c.n2)
	}
}

// dependOnLaggingFollower pauses n1 during a burst, for less than the timeout of a Raft request, so that the leader keeps
// its pipeline. Soon afterwards, every commit needs n1.
func dependOnLaggingFollower(c *cluster) {
	c.createTopic("burst", nil)
	partition := slices.IndexFunc(c.Topic("burst").GetPartitions(), func(p *streamhousev1.Partition) bool { return p.GetLeader() == c.n3.ID })
	require.NoError(c.tb, produce(c.tb.Context(), c.n3.Client, "burst", int32(partition)))
	require.NoError(c.tb, c.n1.Process().Pause())
	ctx, cancel := context.WithTimeout(c.tb.Context(), 7*time.Second)
	defer cancel()
	var wg sync.WaitGroup
	for range 2 {
		wg.Go(func() {
			for wait(ctx, time.Millisecond) {
				_ = produce(ctx, c.n3.Client, "burst", int32(partition)) // Only the writers' records are checked.
			}
		})
	}
	wg.Wait()
	require.NoError(c.tb, c.n1.Process().Resume())
	wait(c.tb.Context(), 3*time.Second)
	c.faultTime = time.Now()
	c.n2.Kill()
}

// flipHeartbeatBit raises the term of one heartbeat from n2 to n1. The packet does not name its shard, so n1 is then asked
// to lead both shards of n2.
func flipHeartbeatBit(c *cluster) {
	shards := c.waitStatus("the cluster is healthy", status.checkOK).shardsOf(c.n2.ID)
	var flipped atomic.Bool
	require.NoError(c.tb, c.Hosts.Shape(c.n2, c.n1, harness.EditTCP(func(payload []byte) {
		// A request is a MessagePack map, and only a heartbeat has neither of these indexes.
		const zero = "\xcf\x00\x00\x00\x00\x00\x00\x00\x00"
		heartbeat := bytes.Contains(payload, []byte("PrevLogEntry"+zero)) && bytes.Contains(payload, []byte("LeaderCommitIndex"+zero))
		if _, term, _ := bytes.Cut(payload, []byte("\xa4Term")); heartbeat && len(term) >= len(zero) && !flipped.Swap(true) {
			term[len(zero)-1] ^= 64
		}
	})))
	require.Eventually(c.tb, flipped.Load, timeout, 50*time.Millisecond, "no heartbeat was recognized")
	for _, shard := range shards {
		c.operate("cluster", "transfer-leader", strconv.Itoa(int(shard)), c.n1.ID)
	}
}

// blockKafkaPort includes the operator's remedy, because no node can see this fault.
func blockKafkaPort(c *cluster) {
	_, port, err := net.SplitHostPort(c.kafkaAddrs[0])
	require.NoError(c.tb, err)
	require.NoError(c.tb, c.Hosts.RejectPort(c.n1, port))
	c.operate("cluster", "cordon", c.n1.ID)
}

// operate repeats a command until it succeeds.
func (c *cluster) operate(args ...string) {
	harness.Eventually(c.tb, timeout, fmt.Sprint(args, " succeeds"), func(ctx context.Context) error {
		_, err := c.command(ctx, args...)
		return err
	})
}

func restartAll(c *cluster) {
	for _, n := range c.Nodes {
		c.restart(n)
		c.waitStatus("the next node can be stopped", status.checkOK)
	}
}

// denyClient adds about one denied write to two accepted ones.
func denyClient(c *cluster) {
	stranger := harness.Dial(c.tb, c.n1.GRPCAddr, credentials.NewTLS(harness.TLSOfUser("stranger")))
	c.repeat(100*time.Millisecond, "writes are denied", func(ctx context.Context) error {
		if code := grpcstatus.Code(produce(ctx, stranger, "go", 0)); code != codes.PermissionDenied {
			return fmt.Errorf("a write without a permission returned %s", code)
		}
		return nil
	})
}

// followMirror reads each record of a mirrored topic as soon as it is copied.
func followMirror(c *cluster) {
	source := harness.NewCluster(withOwnLogs(c.tb, "source"), harness.Options{
		Nodes: 1, Plaintext: true, Flags: map[string]string{"shards": "1", "disk-min-free": "0", "insecure": "true"},
	})
	addr := net.JoinHostPort(c.Hosts.Gateway(), strconv.Itoa(harness.FreePort(c.tb)))
	source.Nodes[0].SetFlag("kafka-addr", addr)
	source.Start()
	source.CreateTopic("mirrored", 1, nil)
	(&harness.MirrorSource{Cluster: source, KafkaAddrs: []string{addr}}).MirrorTo(c.n3, "old")
	c.repeat(time.Second, "the source accepts writes", func(ctx context.Context) error {
		return produce(ctx, source.Nodes[0].Client, "mirrored", 0)
	})
	var offset int64
	c.repeat(50*time.Millisecond, "the reader follows the mirror", func(ctx context.Context) error {
		resp, err := c.n3.Consume(ctx, &streamhousev1.ConsumeRequest{Topic: "mirrored", Offset: offset, MaxWait: durationpb.New(5 * time.Second)})
		if len(resp.GetRecords()) == 0 {
			return errors.Join(errors.New("no record was read"), err)
		}
		offset = resp.GetNextOffset()
		return nil
	})
}

// repeat waits until f succeeds, and then keeps calling it in the background. It must succeed there too.
func (c *cluster) repeat(interval time.Duration, what string, f func(context.Context) error) {
	harness.Eventually(c.tb, timeout, what, f)
	c.onHeal(c.background(func(ctx context.Context) {
		succeeded := false
		for wait(ctx, interval) {
			succeeded = f(ctx) == nil || succeeded
		}
		assert.True(c.tb, succeeded, what)
	}))
}

func produce(ctx context.Context, cl *harness.Client, topic string, partition int32) error {
	_, err := cl.Produce(ctx, &streamhousev1.ProduceRequest{Topic: topic, Partition: &partition, Record: &streamhousev1.Record{Value: []byte("x")}})
	return err
}
