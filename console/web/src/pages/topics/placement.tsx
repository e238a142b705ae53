import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { api, request } from "../../api/client";
import { useResource } from "../../api/resource";
import type { Partition, Shard } from "../../api/schema";
import { Action, ActionForm, DialogButton } from "../../components/dialog";
import { Select } from "../../components/form";
import { Loaded } from "../../components/states";
import { plural, visible } from "../../format";
import { href, navigate } from "../../router";
import type { TopicIdentity } from "./identity";

interface Props {
  topic: TopicIdentity;
  partition: Partition;
}

/** PlacementActions lets the viewer move a partition to another shard, and pin it there. */
export function PlacementActions({ topic, partition: p, onChange }: Props & { onChange: () => void }): VNode {
  const verb = p.pinned ? "Unpin" : "Pin";
  const params = { query: { if_id: topic.uuid } };
  const body = { topic: topic.name, partitions: [p.partition], pinned: !p.pinned };
  return (
    <>
      <DialogButton label="Move" title={`Move partition ${p.partition}`} look="quiet">
        {(close) => <MoveDialog topic={topic} partition={p} onCancel={close} />}
      </DialogButton>
      <Action
        label={verb}
        title={`${verb} partition ${p.partition}`}
        look="quiet"
        run={() => request((signal) => api.PATCH("/cluster/pins", { params, body, signal }))}
        onDone={onChange}
      >
        <p>
          {p.pinned
            ? "The balancer may move the partition to another shard again."
            : "The balancer leaves the partition in its shard. It still moves if that shard is drained."}
        </p>
      </Action>
    </>
  );
}

function MoveDialog(props: Props & { onCancel: () => void }): VNode {
  const cluster = useResource([], (signal) => api.GET("/cluster", { signal }), 0);
  return <Loaded resource={cluster}>{(c) => <MoveForm {...props} shards={c.shards} />}</Loaded>;
}

function describeShard(s: Shard): string {
  const leader = s.leader ? `led by ${visible(s.leader)}` : "no leader";
  return `Shard ${s.shard}, ${leader}, ${plural(s.partitions, "partition")}`;
}

function MoveForm({ topic, partition: p, shards, onCancel }: Props & { shards: Shard[]; onCancel: () => void }): VNode {
  const others = shards.filter((s) => s.state === "active" && s.shard !== p.shard);
  const [shard, setShard] = useState(String(others[0]?.shard ?? p.shard));
  const move = async (): Promise<void> => {
    const params = { query: { if_id: topic.uuid } };
    const body = { topic: topic.name, partitions: [p.partition], shard: Number(shard) };
    await request((signal) => api.POST("/cluster/moves", { params, body, signal }));
    navigate(href(["balance"]));
  };
  if (others.length === 0) {
    return (
      <div class="form">
        <p>The cluster has no other active shard.</p>
        <div class="actions">
          <button onClick={onCancel}>Close</button>
        </div>
      </div>
    );
  }
  return (
    <ActionForm submitLabel="Move" onSubmit={move} onCancel={onCancel}>
      <p>The partition is in shard {p.shard}. Its producers and consumers pause briefly, and then follow it.</p>
      <Select
        label="Destination"
        options={Object.fromEntries(others.map((s) => [String(s.shard), describeShard(s)]))}
        value={shard}
        onChange={setShard}
      />
    </ActionForm>
  );
}
