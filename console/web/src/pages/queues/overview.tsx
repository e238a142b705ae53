import type { VNode } from "preact";
import type { Queue, QueuePartition } from "../../api/schema";
import { Card } from "../../components/layout";
import { Panels, useDashboard } from "../../components/panel";
import { Empty } from "../../components/states";
import { Table, type Column } from "../../components/table";
import { Badge, Text } from "../../components/text";
import { count, plural, sentence, unknown } from "../../format";
import { href } from "../../router";
import { memberColumns } from "../groups/members";
import { Blockers } from "../transactions/blockers";
import { countColumns, readsCommitted, states } from "./states";

function unsettledHref(queue: Queue, { topic, partition }: QueuePartition): string {
  return href(["queues", queue.name, "unsettled"], { topic, partition });
}

/** Partitions can fail with different messages for one cause, so only the first few are shown. */
const shownErrors = 3;

/** Problems explains what keeps the queue's records from being delivered or settled. */
export function Problems({ queue }: { queue: Queue }): VNode {
  const errors = new Set(queue.partitions.flatMap((p) => p.dead_letter_error ?? []));
  const [held, ...alsoHeld] = queue.partitions.filter((p) => p.behind_transaction);
  const unexamined = queue.partitions.reduce((sum, p) => sum + (p.unexamined ?? 0), 0);
  const [full, ...alsoFull] = queue.partitions.filter((p) => p.full);
  return (
    <>
      {queue.unavailable_partitions > 0 && (
        <p class="notice warning">
          These figures omit {plural(queue.unavailable_partitions, "partition")}, because no leader responded.
        </p>
      )}
      {queue.hidden_topics && (
        <p class="notice warning">These figures omit the topics that you do not have permission to see.</p>
      )}
      {[...errors].slice(0, shownErrors).map((error) => (
        <p key={error} class="notice bad">
          <strong>Dead letters cannot be stored.</strong> <Text>{sentence(error)}</Text> The records stay dead, and the
          queue keeps retrying.
        </p>
      ))}
      {full && (
        <p class="notice warning">
          <strong>
            Partition {full.partition} of <Text>{full.topic}</Text> is full.
          </strong>{" "}
          It or its shard has reached the limit on unsettled records, so it reads no new ones until some are settled. It
          has {count(full.counts?.delayed)} delayed, {count(full.counts?.blocked)} blocked and{" "}
          {count(full.counts?.dead)} dead records.{" "}
          {alsoFull.length > 0 && `${plural(alsoFull.length, "other partition is", "other partitions are")} full too. `}
          <a href={unsettledHref(queue, full)}>See its unsettled records</a>. To continue without a loss, raise the
          config <code>share.partition.max.unsettled.records</code>, or move the partition if its shard is full.
        </p>
      )}
      {held && (
        <p class="notice">
          An open transaction at offset {held.end_offset} blocks {plural(held.behind_transaction ?? 0, "record")} in
          partition {held.partition} of <Text>{held.topic}</Text>.{" "}
          {alsoHeld.length > 0 &&
            `${plural(alsoHeld.length, "other partition waits", "other partitions wait")} for one too.`}
        </p>
      )}
      {unexamined > 0 && (
        <p class="notice">
          The ready records include {plural(unexamined, "unexamined offset")}, which may turn out to be delayed, blocked
          or aborted.
        </p>
      )}
      {readsCommitted(queue) && <Blockers topics={queue.topics} />}
    </>
  );
}

export function Overview({ queue }: { queue: Queue }): VNode {
  const charts = useDashboard("consumer", {
    group: queue.name,
    panel: ["queue-records", "queue-wait", "queue-outcomes"],
  });
  return (
    <>
      <Partitions queue={queue} />
      <Panels resource={charts} compact />
      <Card title="Members">
        {queue.members.length > 0 ? (
          <Table label="Members" columns={memberColumns} rows={queue.members} rowKey={(m) => m.id} initialRows={16} />
        ) : queue.members_unavailable ? (
          <Empty title="The members are unknown, because the coordinator did not respond" />
        ) : (
          <Empty title="No Kafka consumer is connected">
            <p>Go and HTTP workers are not members. They appear as the holders of locked records.</p>
          </Empty>
        )}
      </Card>
    </>
  );
}

function problemOf(p: QueuePartition): string {
  if (!p.counts) return "No leader";
  if (p.full) return "Full";
  return p.dead_letter_error ? "Letters fail" : "";
}

function Partitions({ queue }: { queue: Queue }): VNode {
  const columns: Column<QueuePartition>[] = [
    {
      title: "Partition",
      cell: (p) => (
        <>
          <a class="name" href={unsettledHref(queue, p)}>
            <Text>{p.topic}</Text> / {p.partition}
          </a>{" "}
          {problemOf(p) && <Badge tone="warning">{problemOf(p)}</Badge>}
        </>
      ),
    },
    ...countColumns(states.dead.label, (p) => p.counts?.dead),
    { title: "Start offset", kind: "number", secondary: true, cell: (p) => p.start_offset },
    { title: "End offset", kind: "number", secondary: true, cell: (p) => p.end_offset ?? unknown },
  ];
  return (
    <Card title="Partitions">
      {queue.partitions.length === 0 ? (
        <Empty title={`The queue has no topics${queue.hidden_topics ? " that you may see" : ""}`} />
      ) : (
        <Table
          label="Partitions"
          columns={columns}
          rows={queue.partitions.toSorted((a, b) => Number(!problemOf(a)) - Number(!problemOf(b)))}
          rowKey={(p) => `${p.topic}/${p.partition}`}
          initialRows={16}
        />
      )}
    </Card>
  );
}
