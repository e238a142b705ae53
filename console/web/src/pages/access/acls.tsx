import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { api, request } from "../../api/client";
import { useResource } from "../../api/resource";
import type { ACL } from "../../api/schema";
import { Action, ActionForm, DialogButton } from "../../components/dialog";
import { Checkbox, Input, Select, type Values } from "../../components/form";
import { Card } from "../../components/layout";
import { Empty, Loaded } from "../../components/states";
import { Pager, Table, type Column } from "../../components/table";
import { Badge, Text } from "../../components/text";
import { useCan } from "../../session";

const resourceTypes = {
  topic: "Topic",
  group: "Group",
  cluster: "Cluster",
  "transactional-id": "Transactional id",
  subject: "Subject",
};

const operations = {
  read: "Read",
  write: "Write",
  describe: "Describe",
  create: "Create",
  delete: "Delete",
  alter: "Alter",
  "describe-configs": "Describe configs",
  "alter-configs": "Alter configs",
  all: "All",
};

function resourceOf(acl: ACL): string {
  if (acl.resource_type === "cluster") return "the cluster";
  if (acl.prefix) return `every ${acl.resource_type} that starts with ${acl.name ?? ""}`;
  return acl.name === "*" ? `every ${acl.resource_type}` : `${acl.resource_type} ${acl.name ?? ""}`;
}

export function ACLs({ cursor }: { cursor?: string }): VNode {
  const acls = useResource([cursor], (signal) => api.GET("/acls", { params: { query: { cursor } }, signal }));
  const canAlter = useCan("alter_access");
  const columns: Column<ACL>[] = [
    { title: "User", cell: (a) => <Text>{a.user}</Text> },
    {
      title: "Operation",
      cell: (a) => (
        <>
          {a.deny ? <Badge tone="bad">deny</Badge> : <Badge tone="good">allow</Badge>} {a.operation}
        </>
      ),
    },
    { title: "Resource", cell: (a) => <Text>{resourceOf(a)}</Text> },
    { title: "Host", secondary: true, cell: (a) => <Text>{a.host && a.host !== "*" ? a.host : "any"}</Text> },
  ];
  if (canAlter) {
    columns.push({
      title: "Actions",
      kind: "actions",
      cell: (a) => (
        <Action
          label="Remove"
          title={`Remove the ACL for ${a.user} to ${a.operation} ${resourceOf(a)}`}
          look="quiet"
          confirmName={a.user}
          run={() => request((signal) => api.PATCH("/acls", { body: { remove: [a] }, signal }))}
          onDone={acls.reload}
        >
          <p>The change also applies to clients that are already connected.</p>
        </Action>
      ),
    });
  }
  return (
    <Card
      title="ACLs"
      aside={
        canAlter && (
          <DialogButton label="Add ACL" look="primary">
            {(close) => <NewACL onClose={close} onDone={acls.reload} />}
          </DialogButton>
        )
      }
    >
      <Loaded resource={acls}>
        {(page) =>
          page.total === 0 ? (
            <Empty title="There are no ACLs">
              <p>While the cluster enforces ACLs, only administrators have access without one.</p>
            </Empty>
          ) : (
            <>
              <Table label="ACLs" columns={columns} rows={page.acls} rowKey={(a) => JSON.stringify(a)} />
              <Pager page={page} shown={page.acls.length} cursor={cursor} />
            </>
          )
        }
      </Loaded>
    </Card>
  );
}

function NewACL({ onClose, onDone }: { onClose: () => void; onDone: () => void }): VNode {
  const [type, setType] = useState<keyof typeof resourceTypes>("topic");
  const [operation, setOperation] = useState<keyof typeof operations>("read");
  const [deny, setDeny] = useState(false);
  const add = async (values: Values): Promise<void> => {
    const acl: ACL = {
      user: values.text("user"),
      host: values.text("host") || undefined,
      resource_type: type,
      name: values.text("name") || undefined,
      prefix: values.checked("prefix"),
      operation,
      deny,
    };
    await request((signal) => api.PATCH("/acls", { body: { add: [acl] }, signal }));
    onClose();
    onDone();
  };
  return (
    <ActionForm submitLabel="Add" confirmName={deny ? "deny" : undefined} onSubmit={add} onCancel={onClose}>
      <Input label="User" name="user" hint="A user's name, * for all users, or ANONYMOUS." required />
      <Select label="Operation" options={operations} value={operation} onChange={setOperation} />
      <Select label="Resource type" options={resourceTypes} value={type} onChange={setType} />
      {type !== "cluster" && (
        <>
          <Input label="Resource name" name="name" hint="A name, or * for all." required />
          <Checkbox label="The name is a prefix" name="prefix" />
        </>
      )}
      <Input label="Host" name="host" hint="Optional. The client's IP address." />
      <label class="checkbox">
        <input type="checkbox" checked={deny} onChange={(e) => setDeny(e.currentTarget.checked)} /> Deny the operation,
        even if another ACL allows it
      </label>
    </ActionForm>
  );
}
