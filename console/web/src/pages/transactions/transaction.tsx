import type { VNode } from "preact";
import { api, request } from "../../api/client";
import { useResource } from "../../api/resource";
import type { TransactionDetails, TransactionEnd, TransactionGroup, TransactionPartition } from "../../api/schema";
import { ActionForm, DialogButton } from "../../components/dialog";
import { Card, Page, Stat, Stats } from "../../components/layout";
import { Incomplete, Loaded } from "../../components/states";
import { Table, type Column } from "../../components/table";
import { Badge, Text } from "../../components/text";
import { recent, unknown } from "../../format";
import { href } from "../../router";
import { age, StateBadge, timeout } from "./states";

const explanations: Partial<Record<TransactionDetails["state"], string>> = {
  undecided: "The commit has not reached the coordinator. The cluster aborts the transaction within seconds.",
  committing: "The transaction is committed, but the outcome has not reached all partitions and groups yet.",
  aborting: "The transaction is aborted, but the outcome has not reached all partitions and groups yet.",
  unknown: "The coordinator did not respond. The transaction cannot end until its shard has a leader.",
};

const causes: Record<TransactionEnd["cause"], string> = {
  client: "By its producer",
  fenced: "By a new instance of its producer",
  timeout: "By its timeout",
  operator: "By an operator",
  orphan: "For lack of a commit",
};

const blocking = (row: { blocking: boolean }): VNode | string =>
  row.blocking ? <Badge tone="warning">Blocked</Badge> : "Not blocked by it";

const partitionColumns: Column<TransactionPartition>[] = [
  {
    title: "Topic",
    cell: (p) => (
      <a class="name" href={href(["topics", p.topic])}>
        <Text>{p.topic}</Text>
      </a>
    ),
  },
  { title: "Partition", kind: "number", cell: (p) => p.partition },
  { title: "First offset", kind: "number", cell: (p) => p.first_offset ?? unknown },
  { title: "State", secondary: true, cell: (p) => <StateBadge state={p.state} /> },
  { title: "Committed reads", cell: blocking },
];

const groupColumns: Column<TransactionGroup>[] = [
  {
    title: "Group",
    cell: (g) => (
      <a class="name" href={href(["groups", g.group])}>
        <Text>{g.group}</Text>
      </a>
    ),
  },
  { title: "State", secondary: true, cell: (g) => <StateBadge state={g.state} /> },
  { title: "Offsets", cell: blocking },
];

export function TransactionPage({ id }: { id: string }): VNode {
  const params = { query: { id } };
  const transaction = useResource([id], (signal) => api.GET("/transactions/describe", { params, signal }));
  const t = transaction.data;
  return (
    <Page
      title={id || "Transaction"}
      parents={[{ label: "Transactions", href: href(["transactions"]) }]}
      badge={t && <StateBadge state={t.state} />}
      actions={
        t?.actions.includes("abort") && (
          <DialogButton label="Abort transaction">
            {(close) => <AbortForm transaction={t} onClose={close} onDone={transaction.reload} />}
          </DialogButton>
        )
      }
    >
      <Loaded resource={transaction}>{(t) => <Content transaction={t} />}</Loaded>
    </Page>
  );
}

function AbortForm(props: { transaction: TransactionDetails; onClose: () => void; onDone: () => void }): VNode {
  const { id, producer_id, producer_epoch } = props.transaction;
  const abort = async (): Promise<void> => {
    await request((signal) => api.POST("/transactions/abort", { body: { id, producer_id, producer_epoch }, signal }));
    props.onClose();
    props.onDone();
  };
  return (
    <ActionForm submitLabel="Abort transaction" confirmName={id} onSubmit={abort} onCancel={props.onClose}>
      <p>
        This discards the transaction's records and offsets, and fences its producer, which must then be restarted. It
        cannot be undone.
      </p>
      <p>If a stopped Flink job will be restored, its checkpoint may still need to commit this transaction.</p>
    </ActionForm>
  );
}

function Content({ transaction: t }: { transaction: TransactionDetails }): VNode {
  const explanation = explanations[t.state];
  return (
    <>
      <div class="card">
        <Stats>
          <Stat label="Age">{age(t, t.time_ms)}</Stat>
          <Stat label="Timeout">{timeout(t)}</Stat>
          <Stat label="Producer id" note={`Epoch ${t.producer_epoch}`}>
            {t.producer_id}
          </Stat>
          <Stat label="Coordinator" note={`Shard ${t.shard}`}>
            <Text>{t.coordinator ?? unknown}</Text>
          </Stat>
          <Stat label="Last transaction" note={t.last && `${causes[t.last.cause]}, at ${recent(t.last.time_ms)}`}>
            {t.last ? (t.last.committed ? "Committed" : "Aborted") : unknown}
          </Stat>
        </Stats>
        {explanation && <p class="notice">{explanation}</p>}
        <Incomplete shards={t.unavailable_shards} />
      </div>
      {t.partitions.length > 0 && (
        <Card title="Partitions">
          <Table
            label="Partitions"
            columns={partitionColumns}
            rows={t.partitions}
            rowKey={(p) => `${p.topic} ${p.partition}`}
          />
        </Card>
      )}
      {t.groups.length > 0 && (
        <Card title="Consumer groups">
          <Table label="Consumer groups" columns={groupColumns} rows={t.groups} rowKey={(g) => g.group} />
        </Card>
      )}
    </>
  );
}
