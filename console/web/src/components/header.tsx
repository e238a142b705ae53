import type { VNode } from "preact";
import type { Session } from "../api/schema";
import { root } from "../paths";
import { href } from "../router";
import { setTheme, useTheme } from "../theme";
import type { SignOut } from "./sign-out";
import { Text } from "./text";

const sections: { path?: string; label: string; needs?: Session["actions"][number] }[] = [
  { label: "Overview" },
  { path: "topics", label: "Topics" },
  { path: "schemas", label: "Schemas" },
  { path: "groups", label: "Groups" },
  { path: "queues", label: "Queues" },
  { path: "transactions", label: "Transactions" },
  { path: "clients", label: "Clients", needs: "describe_cluster" },
  { path: "mirrors", label: "Mirrors", needs: "describe_cluster" },
  { path: "balance", label: "Balance", needs: "describe_cluster" },
  { path: "charts", label: "Charts", needs: "describe_cluster" },
  { path: "events", label: "Events", needs: "describe_cluster" },
  { path: "access", label: "Access", needs: "describe_access" },
];

interface Props {
  section?: string;
  session?: Session;
  signOut: SignOut;
}

export function Header({ section, session, signOut }: Props): VNode {
  const admitted = session && !session.login_required;
  return (
    <header class={session?.signed_in ? "top signed-in" : "top"}>
      <div class="identity">
        <a class="brand" href={href([])}>
          <img src={`${root}/ui/assets/icon.svg`} alt="" width={22} height={22} />
          StreamHouse
        </a>
        {session?.cluster_name && (
          <span class="cluster-name" title={`Cluster ${session.cluster_name}`}>
            {session.cluster_name}
          </span>
        )}
      </div>
      {admitted && (
        <nav aria-label="Main">
          {sections
            .filter((s) => !s.needs || session.actions.includes(s.needs))
            .map((s) => (
              <a
                key={s.label}
                href={href(s.path ? [s.path] : [])}
                aria-current={s.path === (section === "deleted-topics" ? "topics" : section) ? "page" : undefined}
              >
                {s.label}
              </a>
            ))}
        </nav>
      )}
      <div class="viewer">
        {admitted && (
          <div class="viewer-names">
            {session.user !== "ANONYMOUS" && <Text>{session.user}</Text>}
            <span class="muted small served-by">
              Served by <Text>{session.node_id}</Text>
            </span>
          </div>
        )}
        {session?.signed_in && (
          <button class="quiet" disabled={signOut.busy} onClick={signOut.start}>
            {signOut.busy ? "Signing out…" : "Sign out"}
          </button>
        )}
        {admitted && !session.signed_in && loginHelps(session) && <a href={href(["login"])}>Sign in</a>}
        <ThemeButton />
      </div>
    </header>
  );
}

/** Even with the security mode off, only an administrator may change the access rules once there is one. */
function loginHelps(session: Session): boolean {
  return session.security_mode !== "off" || !session.actions.includes("alter_access");
}

function ThemeButton(): VNode {
  const other = useTheme() === "dark" ? "light" : "dark";
  const label = `Switch to the ${other} theme`;
  return (
    <button class="quiet icon" aria-label={label} title={label} onClick={() => setTheme(other)}>
      <svg viewBox="0 0 16 16" width="16" height="16" aria-hidden="true">
        <circle cx="8" cy="8" r="6.25" fill="none" stroke="currentColor" stroke-width="1.5" />
        <path d="M8 2a6 6 0 0 1 0 12z" fill="currentColor" />
      </svg>
    </button>
  );
}
