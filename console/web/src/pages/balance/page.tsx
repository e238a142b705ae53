import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { api, request } from "../../api/client";
import { useResource } from "../../api/resource";
import type { Balance } from "../../api/schema";
import { ActionForm, DialogButton } from "../../components/dialog";
import { Select } from "../../components/form";
import { Page, Stat, Stats } from "../../components/layout";
import { Incomplete, Loaded } from "../../components/states";
import { Text } from "../../components/text";
import { bytesPerSecond, count, duration } from "../../format";
import { useCan } from "../../session";
import { NodeLoads, ShardLoads, total } from "./load";
import { Moves } from "./moves";
import { Plan } from "./plan";

type Mode = Balance["mode"];

const modeLabels: Record<Mode, string> = { on: "On", plan: "Planning only", off: "Off" };

const modeHints: Record<Mode, string> = {
  on: "The balancer transfers leaders and moves partitions when a node stays busier than the others.",
  plan: "The balancer watches the load and plans, but changes nothing.",
  off: "The balancer changes nothing. Moves that have started continue.",
};

export function BalancePage(): VNode {
  const balance = useResource([], (signal) => api.GET("/cluster/balance", { signal }));
  const mode = balance.data?.mode;
  return (
    <Page
      title="Balance"
      actions={
        useCan("alter_cluster") &&
        mode && (
          <DialogButton label="Change the mode">
            {(close) => <ModeForm current={mode} onClose={close} onDone={balance.reload} />}
          </DialogButton>
        )
      }
    >
      <div class="stack">
        <Loaded resource={balance}>
          {(b) => (
            <>
              <Summary balance={b} />
              <NodeLoads nodes={b.nodes} />
              <Plan balance={b} />
            </>
          )}
        </Loaded>
        {/* The moves come from another request, so they stay visible while the balancer does not respond. */}
        <Moves />
        {balance.data && <ShardLoads shards={balance.data.shards} nodes={balance.data.nodes} />}
      </div>
    </Page>
  );
}

function shardPolicy(b: Balance): string {
  if (b.auto_shards) return "Grows as nodes join";
  return b.shard_target && b.shard_target !== b.shards.length ? `Changing to ${b.shard_target}` : "Fixed";
}

function Summary({ balance: b }: { balance: Balance }): VNode {
  const traffic = b.shards.reduce((sum, shard) => sum + total(shard.traffic), 0);
  const silent = b.nodes.filter((n) => !n.traffic).map((n) => n.node);
  return (
    <section class="card" aria-label="Summary">
      <Stats>
        <Stat label="Balancer">{modeLabels[b.mode]}</Stat>
        <Stat label="Imbalance" note="The busiest node over the mean">
          {b.imbalance.toFixed(2)}
        </Stat>
        <Stat label="Traffic" note={`In and out, over ${duration(b.window_ms / 1000)}`}>
          {bytesPerSecond(traffic === 0 && silent.length > 0 ? undefined : traffic)}
        </Stat>
        <Stat label="Shards" note={shardPolicy(b)}>
          {count(b.shards.length)}
        </Stat>
      </Stats>
      <Incomplete nodes={silent} />
      {b.shrink_to && (
        <p class="notice warning">
          The cluster is shrinking to node <Text>{b.shrink_to}</Text>.
        </p>
      )}
    </section>
  );
}

function ModeForm({ current, onClose, onDone }: { current: Mode; onClose: () => void; onDone: () => void }): VNode {
  const [mode, setMode] = useState(current);
  const change = async (): Promise<void> => {
    await request((signal) => api.PUT("/cluster/balance/mode", { body: { mode }, signal }));
    onClose();
    onDone();
  };
  return (
    <ActionForm submitLabel="Change" onSubmit={change} onCancel={onClose}>
      <Select label="Balancer" options={modeLabels} value={mode} onChange={setMode} hint={modeHints[mode]} />
    </ActionForm>
  );
}
