import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { api, request, sessionChanged } from "../../api/client";
import { Action } from "../../components/dialog";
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
    <Page title="Access" actions={useCan("alter_access") && <ChangeMode key={mode} current={mode} />}>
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

function ChangeMode({ current }: { current: keyof typeof modes }): VNode {
  const [mode, setMode] = useState(current);
  return (
    <Action
      label="Change the mode"
      submitLabel="Change"
      confirmName={mode}
      run={() => request((signal) => api.PUT("/security-mode", { body: { mode }, signal }))}
      onDone={() => dispatchEvent(new Event(sessionChanged))}
    >
      <Select
        label="Mode"
        options={{ off: "off", observe: "observe", enforce: "enforce" }}
        value={mode}
        onChange={setMode}
        hint={modes[mode]}
      />
    </Action>
  );
}
