import type { VNode } from "preact";
import type { NodeLoad, PartitionLoad, ShardLoad, Traffic } from "../../api/schema";
import { Card, Meter } from "../../components/layout";
import { Table, type Column } from "../../components/table";
import { Badge, Text } from "../../components/text";
import { bytesPerSecond, count, unknown } from "../../format";
import { href } from "../../router";

/** total is the load that the balancer evens out. */
export const total = (t: Traffic): number => t.in_bytes_per_second + t.out_bytes_per_second;

/** trafficColumns scales the bars to the busiest of the rows. */
function trafficColumns<T extends { traffic?: Traffic }>(rows: T[]): Column<T>[] {
  const busiest = Math.max(1, ...rows.map((row) => (row.traffic ? total(row.traffic) : 0)));
  return [
    {
      title: "Traffic",
      cell: ({ traffic }) =>
        traffic ? (
          <span class="load">
            <Meter fraction={total(traffic) / busiest} />
            <span>{bytesPerSecond(total(traffic))}</span>
          </span>
        ) : (
          <Badge tone="warning">No report</Badge>
        ),
    },
    { title: "In", kind: "number", secondary: true, cell: (row) => bytesPerSecond(row.traffic?.in_bytes_per_second) },
    { title: "Out", kind: "number", secondary: true, cell: (row) => bytesPerSecond(row.traffic?.out_bytes_per_second) },
  ];
}

export function NodeLoads({ nodes }: { nodes: NodeLoad[] }): VNode {
  const columns: Column<NodeLoad>[] = [
    { title: "Node", cell: (n) => <Text>{n.node}</Text> },
    ...trafficColumns(nodes),
    { title: "Leaders", kind: "number", cell: (n) => count(n.leaders) },
    { title: "Replicas", kind: "number", secondary: true, cell: (n) => count(n.replicas) },
  ];
  return (
    <Card title="Load by node">
      <Table label="Load by node" columns={columns} rows={nodes} rowKey={(n) => n.node} />
    </Card>
  );
}

/** The traffic of a shard is unknown unless its leader has reported. */
type ShardRow = Omit<ShardLoad, "traffic"> & { traffic?: Traffic };

export function ShardLoads(props: { shards: ShardLoad[]; nodes: NodeLoad[] }): VNode {
  const shards = props.shards.map((s): ShardRow =>
    s.state === "starting" || props.nodes.some((n) => n.node === s.leader && n.traffic)
      ? s
      : { ...s, traffic: undefined },
  );
  const columns: Column<ShardRow>[] = [
    {
      title: "Shard",
      cell: (s) => (
        <>
          {s.shard} {s.state !== "active" && <Badge tone="warning">{s.state}</Badge>}
        </>
      ),
    },
    { title: "Leader", cell: (s) => <Leader shard={s} /> },
    ...trafficColumns(shards),
    { title: "Partitions", kind: "number", secondary: true, cell: (s) => count(s.partitions) },
    { title: "Busiest partition", secondary: true, cell: (s) => <Busiest partition={s.busiest[0]} /> },
  ];
  return (
    <Card title="Load by shard">
      <Table label="Load by shard" columns={columns} rows={shards} rowKey={(s) => s.shard} />
    </Card>
  );
}

function Leader({ shard }: { shard: ShardRow }): VNode {
  if (shard.leader) return <Text>{shard.leader}</Text>;
  return shard.state === "starting" ? <>{unknown}</> : <Badge tone="bad">No leader</Badge>;
}

function Busiest({ partition: p }: { partition?: PartitionLoad }): VNode {
  if (!p) return <>{unknown}</>;
  return (
    <>
      <a class="name" href={href(["topics", p.topic, "partitions"])}>
        <Text>{p.topic}</Text> / {p.partition}
      </a>{" "}
      <span class="muted">({bytesPerSecond(total(p.traffic))})</span> {p.pinned && <Badge tone="neutral">pinned</Badge>}
    </>
  );
}
