import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { api, request } from "../../api/client";
import type { Token } from "../../api/schema";
import { Action, ActionForm, DialogButton, Secret } from "../../components/dialog";
import { Input, NumberInput, type Values } from "../../components/form";
import { Card } from "../../components/layout";
import { Empty, Loaded } from "../../components/states";
import { Pager, Table, type Column } from "../../components/table";
import { Badge, Text } from "../../components/text";
import { dateTime } from "../../format";
import { useCan } from "../../session";
import { useUsers } from "./users";

const dayMs = 86_400_000;

function Expiry({ ms }: { ms?: number }): VNode {
  if (ms && ms < Date.now()) return <Badge tone="warning">Expired</Badge>;
  return <>{ms ? dateTime(ms) : "Never"}</>;
}

export function Tokens({ cursor }: { cursor?: string }): VNode {
  const users = useUsers(cursor);
  const canAlter = useCan("alter_access");
  const columns: Column<Token & { user: string }>[] = [
    { title: "User", cell: (t) => <Text>{t.user}</Text> },
    { title: "Token id", secondary: true, cell: (t) => <code>{t.id}</code> },
    { title: "Label", cell: (t) => <Text>{t.label}</Text> },
    { title: "Created", secondary: true, cell: (t) => dateTime(t.created_ms) },
    { title: "Expires", secondary: true, cell: (t) => <Expiry ms={t.expires_ms} /> },
  ];
  if (canAlter) {
    columns.push({
      title: "Actions",
      kind: "actions",
      cell: (t) => (
        <Action
          label="Delete"
          title={`Delete token ${t.id}`}
          look="quiet"
          confirmName={t.user}
          run={() => request((signal) => api.DELETE("/tokens/{id}", { params: { path: { id: t.id } }, signal }))}
          onDone={users.reload}
        >
          <p>Clients that use this token lose their access immediately.</p>
        </Action>
      ),
    });
  }
  return (
    <Card
      title="Tokens"
      aside={
        canAlter && (
          <DialogButton label="Create token" look="primary">
            {(close) => <NewToken onClose={close} onDone={users.reload} />}
          </DialogButton>
        )
      }
    >
      <Loaded resource={users}>
        {(page) => {
          const tokens = page.users.flatMap((u) => u.tokens.map((t) => ({ ...t, user: u.name })));
          return (
            <>
              {tokens.length === 0 ? (
                <Empty
                  title={cursor || page.next_cursor ? "The users on this page have no tokens" : "There are no tokens"}
                >
                  <p>A token identifies a user to the console, the HTTP API, gRPC and Kafka clients.</p>
                </Empty>
              ) : (
                <Table label="Tokens" columns={columns} rows={tokens} rowKey={(t) => t.id} />
              )}
              <Pager page={page} shown={page.users.length} unit="users" cursor={cursor} />
            </>
          );
        }}
      </Loaded>
    </Card>
  );
}

function NewToken({ onClose, onDone }: { onClose: () => void; onDone: () => void }): VNode {
  const [secret, setSecret] = useState<string>();
  if (secret) return <Secret secret={secret} onClose={onClose} />;
  const create = async (values: Values): Promise<void> => {
    const days = values.number("days");
    const params = { path: { user: values.text("user") } };
    const body = { label: values.text("label"), valid_for_ms: days && days * dayMs };
    setSecret((await request((signal) => api.POST("/users/{user}/tokens", { params, body, signal }))).secret);
    onDone();
  };
  return (
    <ActionForm submitLabel="Create" onSubmit={create} onCancel={onClose}>
      <Input label="User" name="user" required />
      <Input label="Label" name="label" hint="Optional. Say where the token is used." />
      <NumberInput
        label="Valid for days"
        name="days"
        min={1}
        initial={90}
        hint="Leave it empty for a token that never expires."
      />
    </ActionForm>
  );
}
