import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { api, request } from "../../api/client";
import { useResource, type Resource } from "../../api/resource";
import type { User } from "../../api/schema";
import { Action, ActionForm, DialogButton, Secret } from "../../components/dialog";
import { Checkbox, Input, type Values } from "../../components/form";
import { Card } from "../../components/layout";
import { Empty, Loaded } from "../../components/states";
import { Pager, Table, type Column } from "../../components/table";
import { Badge, Text } from "../../components/text";
import { count } from "../../format";
import { useCan } from "../../session";

export function useUsers(cursor?: string): Resource<{ users: User[]; total: number; next_cursor?: string }> {
  return useResource([cursor], (signal) => api.GET("/users", { params: { query: { cursor } }, signal }));
}

export function Users({ cursor }: { cursor?: string }): VNode {
  const users = useUsers(cursor);
  const canAlter = useCan("alter_access");
  const columns: Column<User>[] = [
    {
      title: "User",
      cell: (u) => (
        <>
          <Text>{u.name}</Text> {u.admin && <Badge tone="neutral">administrator</Badge>}{" "}
          {u.disabled && <Badge tone="warning">disabled</Badge>}
        </>
      ),
    },
    { title: "Password", secondary: true, cell: (u) => (u.has_password ? "Set" : "None") },
    { title: "Tokens", kind: "number", secondary: true, cell: (u) => count(u.tokens.length) },
  ];
  if (canAlter)
    columns.push({ title: "Actions", kind: "actions", cell: (u) => <UserActions user={u} onDone={users.reload} /> });
  const create = (values: Values): Promise<unknown> =>
    request((signal) =>
      api.POST("/users", { body: { name: values.text("name"), admin: values.checked("admin") }, signal }),
    );
  return (
    <Card
      title="Users"
      aside={
        canAlter && (
          <Action label="Create user" submitLabel="Create" look="primary" run={create} onDone={users.reload}>
            <Input label="Name" name="name" required />
            <Checkbox label="Administrator, with every permission" name="admin" />
          </Action>
        )
      }
    >
      <Loaded resource={users}>
        {(page) =>
          page.total === 0 ? (
            <Empty title="There are no users">
              <p>A user signs in with a token, a password or a client certificate.</p>
            </Empty>
          ) : (
            <>
              <Table label="Users" columns={columns} rows={page.users} rowKey={(u) => u.name} />
              <Pager page={page} shown={page.users.length} cursor={cursor} />
            </>
          )
        }
      </Loaded>
    </Card>
  );
}

function UserActions({ user, onDone }: { user: User; onDone: () => void }): VNode {
  const params = { path: { user: user.name }, query: { if_id: user.id } };
  const alter = (values: Values): Promise<unknown> => {
    // A flag that the viewer has left alone must not revert a change that someone else has made meanwhile.
    const changed = (flag: "admin" | "disabled"): boolean | undefined =>
      values.checked(flag) === user[flag] ? undefined : values.checked(flag);
    const body = { admin: changed("admin"), disabled: changed("disabled") };
    return request((signal) => api.PATCH("/users/{user}", { params, body, signal }));
  };
  return (
    <>
      <Action
        label="Edit"
        title={`Edit ${user.name}`}
        submitLabel="Save"
        confirmName={user.name}
        look="quiet"
        run={alter}
        onDone={onDone}
      >
        <Checkbox label="Administrator, with every permission" name="admin" initial={user.admin} />
        <Checkbox label="Disabled, so that no credential works" name="disabled" initial={user.disabled} />
      </Action>
      <DialogButton label="New password" title={`New password for ${user.name}`} look="quiet">
        {(close) => <NewPassword user={user} onClose={close} onDone={onDone} />}
      </DialogButton>
      <Action
        label="Delete"
        title={`Delete ${user.name}`}
        look="quiet"
        confirmName={user.name}
        run={() => request((signal) => api.DELETE("/users/{user}", { params, signal }))}
        onDone={onDone}
      >
        <p>This deletes the user with its password, tokens, quotas and allow ACLs, and revokes its certificates.</p>
      </Action>
    </>
  );
}

function NewPassword({ user, onClose, onDone }: { user: User; onClose: () => void; onDone: () => void }): VNode {
  const [secret, setSecret] = useState<string>();
  if (secret) return <Secret secret={secret} onClose={onClose} />;
  const generate = async (): Promise<void> => {
    const params = { path: { user: user.name }, query: { if_id: user.id } };
    setSecret((await request((signal) => api.PUT("/users/{user}/password", { params, body: {}, signal }))).password);
    onDone();
  };
  return (
    <ActionForm
      submitLabel="Generate"
      confirmName={user.has_password ? user.name : undefined}
      onSubmit={generate}
      onCancel={onClose}
    >
      <p>
        The node generates a password for Kafka clients. {user.has_password && "The current password stops working."}
      </p>
    </ActionForm>
  );
}
