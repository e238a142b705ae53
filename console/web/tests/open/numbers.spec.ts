// Compares the numbers on the pages with the clients' own count, with the CLI and with Prometheus. Samples and scrapes
// trail the workload by some seconds, so each comparison repeats until all sources agree.
import { bytes, visible } from "../../src/format";
import { cli, prometheus, type Ledger, type Sample } from "../cluster";
import { cells, expect, seconds, section, stat, test, verdict, visit } from "../page";

interface TopicJSON {
  partitions: number;
  partition_details: {
    leader: string;
    shard: number;
    high_watermark: number;
    segments: number;
    segment_bytes: number;
  }[];
}

interface StatusJSON {
  health: { state: string };
  nodes: { id: string; leaders: number; replicas: number }[];
}

interface GroupJSON {
  lag: number;
  partitions: { committed_offset: number; high_watermark: number; lag: number; lag_seconds: number }[];
}

const sum = (values: number[]): number => values.reduce((a, b) => a + b, 0);
const values = (samples: Sample[]): number[] => samples.map((s) => s.value);
const byPartition = (samples: Sample[]): number[] =>
  values(samples.toSorted((a, b) => Number(a.labels.partition) - Number(b.labels.partition)));
const lags = (ledger: Ledger, committed: number[]): number[] =>
  ledger.partitions.map((p, i) => p.length - (committed[i] ?? NaN));

test("records, offsets, sizes and leaders of a topic", async ({ page, ledger }) => {
  const ends = ledger.partitions.map((p) => p.length);
  await expect(async () => {
    await visit(page, "topics/orders/partitions");
    const topic = await cli<TopicJSON>("topic", "describe", "orders");
    const details = topic.partition_details;
    expect(details.map((p) => p.high_watermark)).toEqual(ends);
    expect(
      await cells(
        page,
        "Partitions",
        "Leader",
        "Shard",
        "Start offset",
        "Uploaded to",
        "End offset",
        "Segments",
        "Size",
      ),
    ).toEqual(
      details.map((p, i) => [p.leader, p.shard, 0, ends[i], ends[i], p.segments, bytes(p.segment_bytes)].map(String)),
    );
    const leaders = await prometheus("streamhouse_shard_leader == 1");
    expect(details.map((p) => leaders.find((s) => s.labels.shard === String(p.shard))?.labels.node)).toEqual(
      details.map((p) => p.leader),
    );

    expect(await stat(page, "Offsets").textContent()).toBe(String(sum(ends)));
    expect(values(await prometheus('sum(streamhouse_producer_records_total{topic="orders"})'))).toEqual([sum(ends)]);
    expect(await stat(page, "Partitions").textContent()).toBe(String(ends.length));
    expect(values(await prometheus('max(streamhouse_partitions_total{topic="orders"})'))).toEqual([ends.length]);
    const size = bytes(sum(details.map((p) => p.segment_bytes)));
    expect(await stat(page, "Size").textContent()).toBe(size);

    await visit(page, "topics/orders/usage");
    expect(await stat(page, "Bucket").textContent()).toBe(size);
    await visit(page, "topics?search=orders");
    expect(await cells(page, "Topics", "Topic", "Partitions", "Size")).toEqual([
      ["orders", String(topic.partitions), size],
    ]);
  }).toPass();
});

test("the verdict, nodes and totals of the overview", async ({ page, ledger }) => {
  await expect(async () => {
    await visit(page, "");
    const status = await cli<StatusJSON>("cluster", "status");
    expect(status.health.state).toBe("ok");
    expect(await verdict(page).getByRole("heading").textContent()).toBe("Healthy");
    expect(await stat(page, "Nodes up").textContent()).toBe("3 of 3");
    expect(values(await prometheus("sum(up)"))).toEqual([3]);
    for (const node of status.nodes) {
      const text = await page.getByRole("region", { name: `Node ${node.id}` }).textContent();
      expect(text).toContain(`leads ${node.leaders} of ${node.replicas} shards`);
      expect(values(await prometheus(`sum(streamhouse_shard_leader{node="${node.id}"})`))).toEqual([node.leaders]);
    }
    const partitions = values(await prometheus("max by (topic) (streamhouse_partitions_total)"));
    expect(await stat(page, "Topics").textContent()).toBe(String(partitions.length));
    expect(await stat(page, "Partitions").textContent()).toBe(String(sum(partitions)));

    const groups = await cells(page, "Groups", "Group", "Members", "Lag in records");
    for (const g of ledger.groups) {
      expect(groups).toContainEqual([visible(g.name), g.client_id ? "1" : "0", String(sum(lags(ledger, g.committed)))]);
    }
  }).toPass();
});

const kinds = [
  "gRPC clients",
  "Kafka clients with the consumer protocol",
  "Kafka clients with the classic protocol",
  "No consumer is connected",
];

for (const [index, kind] of kinds.entries()) {
  test(`lag in records and in time: ${kind}`, async ({ page, ledger }) => {
    const group = ledger.groups[index];
    if (!group) throw new Error("the workload lacks this group");
    const lag = lags(ledger, group.committed);
    const selector = `{consumer_group=${JSON.stringify(group.name)}}`;
    await expect(async () => {
      const startMs = Date.now();
      await visit(page, `groups/${encodeURIComponent(group.name)}`);
      const described = await cli<GroupJSON>("group", "describe", group.name);
      expect(await section(page, "Members").textContent()).toContain(kind);

      const rows = (
        await cells(page, "Lag by partition", "Partition", "Committed", "End offset", "Lag in records", "Lag in time")
      ).sort();
      const counted = ledger.partitions.map((p, i) => [group.committed[i], p.length, lag[i]]);
      expect(rows.map((row) => row.slice(1, 4).map(Number))).toEqual(counted);
      expect(described.partitions.map((p) => [p.committed_offset, p.high_watermark, p.lag])).toEqual(counted);
      expect(byPartition(await prometheus(`streamhouse_consumer_lag${selector}`))).toEqual(lag);
      expect(await stat(page, "Lag in records").textContent()).toBe(String(sum(lag)));
      expect(described.lag).toBe(sum(lag));

      // The lag in time grows, so each source must report an age that the oldest unread record had during this
      // attempt. The page rounds to seconds, and the value of Prometheus is as old as its scrape.
      const expectAges = (source: string, ages: number[], timestamps: (number | undefined)[], slack: number): void => {
        expect(ages, source).toHaveLength(timestamps.length);
        for (const [i, ms] of timestamps.entries()) {
          expect(ages[i], source).toBeGreaterThanOrEqual(ms === undefined ? 0 : (startMs - ms) / 1000 - slack);
          expect(ages[i], source).toBeLessThanOrEqual(ms === undefined ? 0 : (Date.now() - ms) / 1000 + 1);
        }
      };
      const unread = ledger.partitions.map((p, i) => p[group.committed[i] ?? NaN]?.timestamp_ms);
      expectAges(
        "page",
        rows.map((row) => seconds(row[4])),
        unread,
        1,
      );
      expectAges(
        "CLI",
        described.partitions.map((p) => p.lag_seconds),
        unread,
        1,
      );
      expectAges("Prometheus", byPartition(await prometheus(`streamhouse_consumer_lag_seconds${selector}`)), unread, 5);
      const oldest = Math.min(...unread.map((ms) => ms ?? Infinity));
      expectAges("total", [seconds(await stat(page, "Lag in time").innerText())], [oldest], 1);
    }).toPass();
  });
}

test("the values of charts", async ({ page, ledger }) => {
  const legend = (panel: string): Promise<string[]> => section(page, panel).getByRole("listitem").allTextContents();
  await expect(async () => {
    await visit(page, "charts/consumer?topic=orders");
    const highest = Math.max(...ledger.groups.flatMap((g) => lags(ledger, g.committed)));
    expect(await legend("Max lag")).toEqual([`records ${highest}`]);
    expect(values(await prometheus('max(streamhouse_consumer_lag{topic="orders"})'))).toEqual([highest]);

    await visit(page, "charts/overview?topic=orders");
    const scraped = await prometheus('sum by (consumer_group) (streamhouse_consumer_lag{topic="orders"})');
    const shown = await legend("Consumer lag");
    expect(shown).toHaveLength(ledger.groups.length);
    for (const g of ledger.groups) {
      const lag = sum(lags(ledger, g.committed));
      expect(
        shown
          .find((text) => text.includes(visible(g.name)))
          ?.split(" ")
          .at(-1),
      ).toBe(String(lag));
      expect(scraped).toContainEqual({ labels: { consumer_group: g.name }, value: lag });
    }
  }).toPass();
});
