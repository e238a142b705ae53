import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { api, request } from "../../api/client";
import { useResource } from "../../api/resource";
import type { Quota } from "../../api/schema";
import { Action, ActionForm, DialogButton } from "../../components/dialog";
import { Input, NumberInput, Select, type Values } from "../../components/form";
import { Card } from "../../components/layout";
import { Empty, Loaded } from "../../components/states";
import { Pager, Table, type Column } from "../../components/table";
import { Text } from "../../components/text";
import { bytesPerSecond, perSecond } from "../../format";
import { useCan } from "../../session";

const kinds: Record<Quota["kind"], string> = {
  "produce-bytes": "Produced bytes",
  "consume-bytes": "Consumed bytes",
  requests: "Requests",
  partitions: "Partition changes",
};

const save = (quota: Quota): Promise<unknown> =>
  request((signal) => api.PATCH("/quotas", { body: { quotas: [quota] }, signal }));

/** A quota without a user is the default for all users. */
const userOf = (q: Quota): string => (q.user === undefined || q.user === "" ? "default" : q.user);

export function Quotas({ cursor }: { cursor?: string }): VNode {
  const quotas = useResource([cursor], (signal) => api.GET("/quotas", { params: { query: { cursor } }, signal }));
  const canAlter = useCan("alter_access");
  const columns: Column<Quota>[] = [
    { title: "User", cell: (q) => (q.user ? <Text>{q.user}</Text> : <i>default</i>) },
    { title: "Kind", cell: (q) => kinds[q.kind] },
    {
      title: "Limit on each node",
      kind: "number",
      cell: (q) => (q.kind.endsWith("bytes") ? bytesPerSecond : perSecond)(q.per_second),
    },
  ];
  if (canAlter) {
    columns.push({
      title: "Actions",
      kind: "actions",
      cell: (q) => (
        <Action
          label="Remove"
          title={`Remove the ${q.kind} quota of ${userOf(q)}`}
          look="quiet"
          confirmName={userOf(q)}
          run={() => save({ ...q, per_second: 0 })}
          onDone={quotas.reload}
        >
          <p>A user without a quota gets the default quota, or no limit if there is none.</p>
        </Action>
      ),
    });
  }
  return (
    <Card
      title="Quotas"
      aside={
        canAlter && (
          <DialogButton label="Set quota" look="primary">
            {(close) => <NewQuota onClose={close} onDone={quotas.reload} />}
          </DialogButton>
        )
      }
    >
      <Loaded resource={quotas}>
        {(page) =>
          page.total === 0 ? (
            <Empty title="There are no quotas">
              <p>A quota throttles a user who exceeds a rate.</p>
            </Empty>
          ) : (
            <>
              <Table label="Quotas" columns={columns} rows={page.quotas} rowKey={(q) => `${q.kind} ${q.user ?? ""}`} />
              <Pager page={page} shown={page.quotas.length} cursor={cursor} />
            </>
          )
        }
      </Loaded>
    </Card>
  );
}

function NewQuota({ onClose, onDone }: { onClose: () => void; onDone: () => void }): VNode {
  const [kind, setKind] = useState<Quota["kind"]>("produce-bytes");
  const inBytes = kind.endsWith("bytes");
  const set = async (values: Values): Promise<void> => {
    await save({
      user: values.text("user") || undefined,
      kind,
      per_second: (values.number("rate") ?? 0) * (inBytes ? 2 ** 20 : 1),
    });
    onClose();
    onDone();
  };
  return (
    <ActionForm submitLabel="Save" onSubmit={set} onCancel={onClose}>
      <Input
        label="User"
        name="user"
        hint="Leave it empty to set the default, which does not apply to administrators."
      />
      <Select label="Kind" options={kinds} value={kind} onChange={setKind} />
      <NumberInput label={inBytes ? "MiB per second" : "Per second"} name="rate" min={0.001} step="any" required />
    </ActionForm>
  );
}
