import { Fragment, type VNode } from "preact";
import { api, request } from "../../api/client";
import { useResource } from "../../api/resource";
import type { Partition, Topic } from "../../api/schema";
import { Action } from "../../components/dialog";
import { NumberInput } from "../../components/form";
import { Card } from "../../components/layout";
import { Loaded } from "../../components/states";
import { Pager, Table, type Column } from "../../components/table";
import { Badge, Text } from "../../components/text";
import { bytes, count, plural, unknown } from "../../format";
import { href } from "../../router";
import { useCan } from "../../session";
import { readOnlyReason } from "../mirrors/states";
import { topicParams } from "./identity";
import { PlacementActions } from "./placement";

/** Committed reads end before trailing markers and aborted records, and before an open transaction. */
const visibleEnd: Column<Partition> = {
  title: "Visible end",
  kind: "number",
  secondary: true,
  cell: (p) => p.high_watermark ?? unknown,
};

function Replicas({ partition }: { partition: Partition }): VNode {
  return (
    <>
      {partition.replicas.map((node, i) => (
        <Fragment key={node}>
          {i > 0 && ", "}
          {partition.down_replicas?.includes(node) ? <Badge tone="bad">{`${node} down`}</Badge> : <Text>{node}</Text>}
        </Fragment>
      ))}
    </>
  );
}

export function Partitions({
  topic,
  cursor,
  onChange,
}: {
  topic: Topic;
  cursor?: string;
  onChange: () => void;
}): VNode {
  const path = { topic: topic.name };
  const partitions = useResource([path, cursor, topic.partitions], (signal) =>
    api.GET("/topics/{topic}/partitions", { params: { path, query: { cursor } }, signal }),
  );
  const columns: Column<Partition>[] = [
    {
      title: "Partition",
      cell: (p) => (
        <a class="name" href={href(["topics", topic.name, "records"], { partition: p.partition })}>
          {p.partition}
        </a>
      ),
    },
    { title: "Leader", cell: (p) => (p.leader ? <Text>{p.leader}</Text> : <Badge tone="bad">No leader</Badge>) },
    {
      title: "Replicas",
      secondary: !partitions.data?.partitions.some((p) => p.down_replicas),
      cell: (p) => <Replicas partition={p} />,
    },
    {
      title: "Shard",
      kind: "number",
      secondary: true,
      cell: (p) => (
        <>
          {p.pinned && <Badge tone="neutral">pinned</Badge>} {p.shard}
        </>
      ),
    },
    { title: "Start offset", kind: "number", cell: (p) => p.log_start_offset },
    { title: "Uploaded to", kind: "number", secondary: true, cell: (p) => p.uploaded_end_offset },
    { title: "End offset", kind: "number", cell: (p) => p.log_end_offset ?? unknown },
    ...(partitions.data?.partitions.some((p) => p.high_watermark !== p.log_end_offset) ? [visibleEnd] : []),
    { title: "Segments", kind: "number", secondary: true, cell: (p) => count(p.segments) },
    { title: "Size", kind: "number", cell: (p) => bytes(p.size_bytes) },
  ];
  if (useCan("alter_cluster")) {
    columns.push({
      title: "Actions",
      kind: "actions",
      cell: (p) => <PlacementActions topic={topic} partition={p} onChange={partitions.reload} />,
    });
  }
  return (
    <Card
      title={plural(topic.partitions, "partition")}
      aside={
        topic.actions.includes("alter") && (
          <Action
            label="Add partitions"
            disabled={readOnlyReason(topic)}
            confirmName={topic.name}
            run={(values) =>
              request((signal) =>
                api.PATCH("/topics/{topic}", {
                  params: topicParams(topic),
                  body: { partitions: values.number("count") },
                  signal,
                }),
              )
            }
            onDone={onChange}
          >
            <p>
              Partitions cannot be removed. Keys will map to other partitions, so their order is not kept across the
              change.
            </p>
            <NumberInput
              label="New total"
              name="count"
              initial={topic.partitions + 1}
              min={topic.partitions + 1}
              required
            />
          </Action>
        )
      }
    >
      <Loaded resource={partitions}>
        {(page) => (
          <>
            <Table label="Partitions" columns={columns} rows={page.partitions} rowKey={(p) => p.partition} />
            <Pager page={page} shown={page.partitions.length} cursor={cursor} />
          </>
        )}
      </Loaded>
    </Card>
  );
}
