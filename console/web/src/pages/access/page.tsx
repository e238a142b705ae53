import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { api, request, sessionChanged } from "../../api/client";
import { ActionForm, DialogButton } from "../../components/dialog";
import { oneOf, Select } from "../../components/form";
import { Page, Tabs } from "../../components/layout";
import { href } from "../../router";
import { useCan, useSession } from "../../session";
import { ACLs } from "./acls";
import { Quotas } from "./quotas";
import { Tokens } from "./tokens";
import { Users } from "./users";

const tabs = { users: "Users", tokens: "Tokens", acls: "ACLs", quotas: "Quotas" };

const modes = {
  off: "Every request is served, whatever the ACLs say.",
  observe: "Every request is served. Requests that the ACLs would deny are written to the audit log.",
  enforce: "Clients must authenticate, and requests that no ACL allows are denied.",
};

export function AccessPage({ tab: name, query }: { tab?: string; query: URLSearchParams }): VNode {
  const tab = oneOf(tabs, name, "users");
  const mode = oneOf(modes, useSession().security_mode, "off");
  const cursor = query.get("cursor") ?? undefined;
  return (
    <Page
      title="Access"
      actions={
        useCan("alter_access") && (
          <DialogButton label="Change the mode">{(close) => <ModeForm current={mode} onClose={close} />}</DialogButton>
        )
      }
    >
      <p class="notice">
        <strong>The security mode is “{mode}”.</strong> {modes[mode]}
      </p>
      <Tabs
        label="Access"
        current={tabs[tab]}
        tabs={Object.entries(tabs).map(([id, label]) => ({ label, href: href(["access", id]) }))}
      />
      {tab === "users" && <Users cursor={cursor} />}
      {tab === "tokens" && <Tokens cursor={cursor} />}
      {tab === "acls" && <ACLs cursor={cursor} />}
      {tab === "quotas" && <Quotas cursor={cursor} />}
    </Page>
  );
}

function ModeForm({ current, onClose }: { current: keyof typeof modes; onClose: () => void }): VNode {
  const [mode, setMode] = useState(current);
  const change = async (): Promise<void> => {
    await request((signal) => api.PUT("/security-mode", { body: { mode }, signal }));
    onClose();
    dispatchEvent(new Event(sessionChanged));
  };
  return (
    <ActionForm submitLabel="Change" confirmName={mode} onSubmit={change} onCancel={onClose}>
      <Select
        label="Mode"
        options={{ off: "off", observe: "observe", enforce: "enforce" }}
        value={mode}
        onChange={setMode}
        hint={modes[mode]}
      />
    </ActionForm>
  );
}
