import type { VNode } from "preact";
import type { Group, GroupPartition } from "../../api/schema";
import { Card, Meter } from "../../components/layout";
import { Empty } from "../../components/states";
import { Table, type Column } from "../../components/table";
import { Text } from "../../components/text";
import { approximate, duration, plural, unknown } from "../../format";
import { href } from "../../router";
import { useRestricted } from "../../session";
import { lagAge, lagRecords, LagAge, leastSeconds, notableLagSeconds, OutlookBadge } from "./badges";

/** slowestFirst keeps partitions with a normal lag in their natural order, so that rows do not jump on each refresh. */
function slowestFirst(partitions: GroupPartition[]): GroupPartition[] {
  const weight = (p: GroupPartition): number => (isBehind(p) ? leastSeconds(p) || notableLagSeconds : 0);
  return partitions.toSorted((a, b) => weight(b) - weight(a));
}

function isBehind(p: GroupPartition): boolean {
  return leastSeconds(p) >= notableLagSeconds || p.outlook === "stalled" || p.outlook === "falling_behind";
}

/** unreadHref links to the first record that the group has not committed. A stuck consumer is often failing on it. */
function unreadHref(p: GroupPartition): string {
  const committed = p.committed_offset ?? p.log_start_offset;
  const offset = BigInt(committed) > BigInt(p.log_start_offset) ? committed : p.log_start_offset;
  return href(["topics", p.topic, "records"], { from: "offset", partition: p.partition, offset });
}

function ownerOf(group: Group, p: GroupPartition): string | undefined {
  const member = group.members.find((m) => m.id === p.member_id);
  return member && (member.client_id || member.id);
}

function explain(group: Group, p: GroupPartition): string {
  const owner = ownerOf(group, p);
  if (group.members.length === 0) return "The group has no members, so nothing reads it.";
  if (owner === undefined) return "No member is assigned to it.";
  if (p.partitions_without_commit) {
    return `Its consumer ${owner} has never committed here, although ${plural(p.min_lag ?? 0, "record has", "records have")} arrived since it started.`;
  }
  const rates = `${approximate(p.consume_rate)} records per second while ${approximate(p.produce_rate)} arrive`;
  switch (p.outlook) {
    case "stalled":
      return `Its consumer ${owner} is connected, but has stopped committing.`;
    case "catching_up":
      return `Its consumer ${owner} reads ${rates}, and catches up in about ${duration(p.catch_up_seconds)}.`;
    case "falling_behind":
    case "keeping_pace":
      return `Its consumer ${owner} reads ${rates}.`;
    default:
      return `Its consumer is ${owner}.`;
  }
}

/** Diagnosis names the slowest partition and says why it is behind. */
export function Diagnosis({ group }: { group: Group }): VNode | null {
  const behind = slowestFirst(group.partitions).filter(isBehind);
  const slowest = behind[0];
  if (!slowest) return null;
  const others = behind.length - 1;
  return (
    <p class="notice warning diagnosis">
      <strong>
        Partition {slowest.partition} of <Text>{slowest.topic}</Text> is the slowest
        {leastSeconds(slowest) >= 1 && `, ${lagAge(slowest)} behind`}.
      </strong>{" "}
      <Text>{explain(group, slowest)}</Text>{" "}
      {others > 0 && `${plural(others, "other partition is", "other partitions are")} behind too. `}
      <a href={unreadHref(slowest)}>See its oldest unread records</a>.
    </p>
  );
}

/** UnknownLag says why the lag of a group is unknown, if it is. */
export function UnknownLag({ group }: { group: Group }): VNode {
  const leaderless = group.partitions.filter((p) => p.high_watermark === undefined).length;
  const uncommitted = group.partitions_without_commit ?? 0;
  const records = group.partitions.reduce((sum, p) => sum + (p.max_lag ?? 0), 0);
  return (
    <>
      {leaderless > 0 && (
        <p class="notice warning">
          The lag of {plural(leaderless, "partition")} is unknown, because no leader responded.
        </p>
      )}
      {uncommitted > 0 && (
        <p class="notice neutral">
          The lag of {plural(uncommitted, "partition")} is unknown, because the group has never committed an offset
          there. A consumer that starts at the end has nothing to commit until a record arrives. One that starts at the
          beginning has up to {plural(records, "record")} to read, and may be stuck if this lasts.
        </p>
      )}
    </>
  );
}

export function PartitionLags({ group }: { group: Group }): VNode {
  const restricted = useRestricted();
  const longest = group.partitions.reduce((max, p) => Math.max(max, leastSeconds(p)), notableLagSeconds);
  const columns: Column<GroupPartition>[] = [
    {
      title: "Partition",
      cell: (p) => (
        <a class="name" href={unreadHref(p)}>
          <Text>{p.topic}</Text> / {p.partition}
        </a>
      ),
    },
    {
      title: "Lag in time",
      kind: "number",
      cell: (p) => (
        <span class="with-meter">
          <LagAge lag={p} />
          <Meter fraction={leastSeconds(p) / longest} tone={isBehind(p) ? "warning" : "neutral"} />
        </span>
      ),
    },
    { title: "Lag in records", kind: "number", cell: lagRecords },
    { title: "Trend", secondary: true, cell: (p) => <OutlookBadge outlook={p.outlook} /> },
    { title: "Written/s", kind: "number", secondary: true, cell: (p) => approximate(p.produce_rate) },
    { title: "Read/s", kind: "number", secondary: true, cell: (p) => approximate(p.consume_rate) },
    { title: "Committed", kind: "number", secondary: true, cell: (p) => p.committed_offset ?? "none" },
    {
      title: "End offset",
      kind: "number",
      secondary: true,
      cell: (p) => p.log_end_offset ?? p.high_watermark ?? unknown,
    },
    { title: "Consumer", secondary: true, cell: (p) => <Text>{ownerOf(group, p) ?? "none"}</Text> },
  ];
  return (
    <Card title="Partitions">
      {group.partitions.length === 0 ? (
        <Empty
          title={`The group has no assigned partitions and no committed offsets${restricted ? " that you may see" : ""}`}
        />
      ) : (
        <Table
          label="Lag by partition"
          columns={columns}
          rows={slowestFirst(group.partitions)}
          rowKey={(p) => `${p.topic}/${p.partition}`}
          initialRows={16}
        />
      )}
      {group.partitions.some((p) => p.log_end_offset && p.log_end_offset !== p.high_watermark) && (
        <p class="card-foot muted small">
          End offsets include transaction markers and uncommitted records. These count as lag only if a committed record
          follows them.
        </p>
      )}
    </Card>
  );
}
