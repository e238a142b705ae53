import type { VNode } from "preact";
import type { Balance, BalanceStep } from "../../api/schema";
import { Card } from "../../components/layout";
import { Empty } from "../../components/states";
import { Table, type Column } from "../../components/table";
import { Text } from "../../components/text";
import { bytesPerSecond } from "../../format";
import { total } from "./load";
import { describeContents } from "./moves";

function describeStep(step: BalanceStep): string {
  if (step.kind === "leader") return `Transfer the leadership of shard ${step.from_shard}`;
  const what = describeContents(step.partitions, 0) || "partitions";
  return `Move ${what} from shard ${step.from_shard} to shard ${step.to_shard}`;
}

const columns: Column<BalanceStep & { number: number }>[] = [
  { title: "Step", secondary: true, cell: (s) => s.number },
  { title: "Action", cell: (s) => <Text>{describeStep(s)}</Text> },
  { title: "From", cell: (s) => <Text>{s.from_node}</Text> },
  { title: "To", cell: (s) => <Text>{s.to_node}</Text> },
  { title: "Traffic", kind: "number", secondary: true, cell: (s) => bytesPerSecond(total(s.traffic)) },
];

export function Plan({ balance: b }: { balance: Balance }): VNode {
  const steps = b.plan.map((step, i) => ({ ...step, number: i + 1 }));
  return (
    <Card
      title="Plan"
      aside={steps.length > 0 && <span class="muted">Imbalance afterward: {b.planned_imbalance.toFixed(2)}</span>}
    >
      {b.waiting_for && (
        <p class="notice">
          The balancer waits for <Text>{b.waiting_for}</Text>.
        </p>
      )}
      {steps.length === 0 ? (
        <Empty title={b.nodes.every((n) => n.traffic) ? "The balancer has nothing to do" : "There is no plan"} />
      ) : (
        <Table label="Plan" columns={columns} rows={steps} rowKey={(s) => s.number} />
      )}
    </Card>
  );
}
