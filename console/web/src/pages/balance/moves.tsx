import type { VNode } from "preact";
import { api, request } from "../../api/client";
import { useResource } from "../../api/resource";
import type { PartitionSet, ShardMove } from "../../api/schema";
import { Action } from "../../components/dialog";
import { Card } from "../../components/layout";
import { Empty, Loaded } from "../../components/states";
import { Table, type Column } from "../../components/table";
import { Badge, Text, Time, type Tone } from "../../components/text";
import { bytes, duration, list, numbered, plural, sentence, unknown } from "../../format";
import { useCan } from "../../session";

/** Most moves take less than a second, so the list refreshes more often than other pages. */
const pollMs = 2000;
const maxTopicsShown = 3;

const tones: Record<ShardMove["state"], Tone> = { open: "neutral", finished: "good", canceled: "warning" };

/** describeContents names what moves, as in "partitions 0 to 3 of orders and 2 group slots". */
export function describeContents(sets: PartitionSet[], slots: number): string {
  const parts = sets.slice(0, maxTopicsShown).map((s) => `${numbered("partition", s.partitions)} of ${s.topic}`);
  if (sets.length > maxTopicsShown) parts.push(plural(sets.length - maxTopicsShown, "more topic"));
  if (slots > 0) parts.push(plural(slots, "group slot"));
  return list(parts);
}

function Contents({ move: m }: { move: ShardMove }): VNode {
  return (
    <>
      <Text>{describeContents(m.partitions, m.slots.length) || unknown}</Text>
      {m.message && (
        <p class="muted small">
          <Text>{sentence(m.message)}</Text>
        </p>
      )}
    </>
  );
}

/** The two times may come from the clocks of different nodes. */
const took = (m: ShardMove): string =>
  duration(m.closed_ms ? Math.max(m.closed_ms - m.started_ms, 0) / 1000 : undefined);

const columns: Column<ShardMove>[] = [
  { title: "Move", secondary: true, cell: (m) => m.id },
  { title: "State", cell: (m) => <Badge tone={tones[m.state]}>{m.state}</Badge> },
  { title: "What", cell: (m) => <Contents move={m} /> },
  { title: "Shards", cell: (m) => `${m.from_shard} → ${m.to_shard}` },
  { title: "Cause", secondary: true, cell: (m) => m.cause },
  { title: "Started", secondary: true, cell: (m) => <Time ms={m.started_ms} /> },
  { title: "Duration", kind: "number", cell: took },
  {
    title: "Copied",
    kind: "number",
    secondary: true,
    cell: (m) => bytes(m.state === "finished" ? m.copied_bytes : undefined),
  },
];

export function Moves(): VNode {
  const moves = useResource([], (signal) => api.GET("/cluster/moves", { signal }), pollMs);
  const cancel: Column<ShardMove> = {
    title: "Actions",
    kind: "actions",
    cell: (m) => m.state === "open" && <Cancel move={m.id} onDone={moves.reload} />,
  };
  const shown = useCan("alter_cluster") ? [...columns, cancel] : columns;
  return (
    <Card title="Moves">
      <Loaded resource={moves}>
        {({ moves: all }) =>
          all.length === 0 ? (
            <Empty title="Nothing has moved yet" />
          ) : (
            <Table label="Moves" columns={shown} rows={openFirst(all)} rowKey={(m) => m.id} initialRows={10} />
          )
        }
      </Loaded>
    </Card>
  );
}

/** openFirst keeps a move that is stuck from disappearing below newer ones. */
function openFirst(moves: ShardMove[]): ShardMove[] {
  return moves.toSorted((a, b) => Number(b.state === "open") - Number(a.state === "open"));
}

function Cancel({ move, onDone }: { move: number; onDone: () => void }): VNode {
  return (
    <Action
      label="Cancel"
      title={`Cancel move ${move}`}
      submitLabel="Cancel the move"
      look="quiet"
      run={() => request((signal) => api.POST("/cluster/moves/{move}/cancel", { params: { path: { move } }, signal }))}
      onDone={onDone}
    >
      <p>The partitions stay in their shard.</p>
    </Action>
  );
}
