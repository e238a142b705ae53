import type { VNode } from "preact";
import type { Assignment, Group, Member, QueueMember, Rebalance } from "../../api/schema";
import { Card } from "../../components/layout";
import { Empty } from "../../components/states";
import { Table, type Column } from "../../components/table";
import { Badge, Text, Time } from "../../components/text";
import { count, duration, sentence } from "../../format";

const protocols: Record<Group["protocol"], string> = {
  none: "",
  grpc: "gRPC clients. ",
  classic: "Kafka clients with the classic protocol. ",
  consumer: "Kafka clients with the consumer protocol. ",
};

const shownPartitions = 24;

function describe({ topic, partitions }: Assignment): string {
  const more = partitions.length - shownPartitions;
  return `${topic}: ${partitions.slice(0, shownPartitions).join(", ")}${more > 0 ? ` and ${count(more)} more` : ""}`;
}

/** The members of a queue have only some of the fields. */
export const memberColumns: Column<QueueMember & Partial<Member>>[] = [
  {
    title: "Consumer",
    cell: (m) => (
      <>
        <Text>{m.client_id || "(no client id)"}</Text> {m.away && <Badge tone="warning">Restarting</Badge>}
        <p class="muted small">
          <Text>{m.instance_id ? `${m.id}, static as ${m.instance_id}` : m.id}</Text>
          {m.protocol && `, ${m.protocol === "grpc" ? "gRPC" : m.protocol} protocol`}
        </p>
      </>
    ),
  },
  { title: "Host", secondary: true, cell: (m) => <Text>{m.client_host}</Text> },
  {
    title: "Assigned partitions",
    cell: (m) => (
      <>
        {m.assigned.length === 0 && <span class="muted">none</span>}
        {m.assigned.map((a) => (
          <p key={a.topic}>
            <Text>{describe(a)}</Text>
          </p>
        ))}
        {m.revoking?.map((a) => (
          <p key={a.topic} class="notable">
            Revoking <Text>{describe(a)}</Text>
          </p>
        ))}
      </>
    ),
  },
];

export function Members({ group }: { group: Group }): VNode {
  return (
    <Card
      title="Members"
      aside={
        <span class="muted small">
          <Text>{`${protocols[group.protocol]}Coordinated by ${group.coordinator}.`}</Text>
        </span>
      }
    >
      {group.members.length === 0 ? (
        <Empty title="No consumer is connected" />
      ) : (
        <Table label="Members" columns={memberColumns} rows={group.members} rowKey={(m) => m.id} initialRows={16} />
      )}
    </Card>
  );
}

const rebalanceColumns: Column<Rebalance>[] = [
  { title: "Started", cell: (r) => <Time ms={r.time_ms} /> },
  { title: "Cause", cell: (r) => <Text>{sentence(r.cause)}</Text> },
  { title: "Members", kind: "number", secondary: true, cell: (r) => count(r.members) },
  {
    title: "Duration",
    kind: "number",
    cell: (r) =>
      r.duration_ms === undefined ? <Badge tone="warning">In progress</Badge> : duration(r.duration_ms / 1000),
  },
];

export function Rebalances({ group }: { group: Group }): VNode {
  return (
    <Card title="Last rebalances">
      {group.rebalances.length === 0 ? (
        <Empty title="None since the current coordinator took over" />
      ) : (
        <Table
          label="Last rebalances"
          columns={rebalanceColumns}
          rows={group.rebalances}
          rowKey={(r) => `${r.time_ms} ${r.epoch}`}
        />
      )}
    </Card>
  );
}
