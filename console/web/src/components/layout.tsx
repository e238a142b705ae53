import type { ComponentChildren, VNode } from "preact";
import { useEffect } from "preact/hooks";
import { visible } from "../format";
import { useSession } from "../session";
import { Reloading } from "./dialog";
import { Text } from "./text";

export interface Link {
  label: string;
  href: string;
}

interface PageProps {
  title: string;
  parents?: Link[];
  badge?: ComponentChildren;
  actions?: ComponentChildren;
  /** Delays the dialogs until the page has the result of a change, whose revision they need. */
  reloading?: boolean;
  children: ComponentChildren;
}

export function useTitle(title: string): void {
  const cluster = useSession().cluster_name;
  useEffect(() => {
    document.title = [visible(title), cluster, "StreamHouse"].filter(Boolean).join(" · ");
  }, [title, cluster]);
}

export function Page({ title, parents, badge, actions, reloading = false, children }: PageProps): VNode {
  useTitle(title);
  return (
    <Reloading.Provider value={reloading}>
      <div class="page-head">
        {parents && (
          <nav aria-label="Breadcrumb">
            {parents.map((p) => (
              <a key={p.href} href={p.href}>
                <Text>{p.label}</Text>
              </a>
            ))}
          </nav>
        )}
        <h1>
          <Text>{title}</Text>
        </h1>
        {badge}
        <div class="actions">{actions}</div>
      </div>
      {children}
    </Reloading.Provider>
  );
}

export function Card(props: { title: string; aside?: ComponentChildren; children: ComponentChildren }): VNode {
  return (
    <section class="card">
      <div class="card-head">
        <h2>{props.title}</h2>
        <div class="actions">{props.aside}</div>
      </div>
      {props.children}
    </section>
  );
}

export function Tabs({ label, tabs, current }: { label: string; tabs: Link[]; current: string }): VNode {
  return (
    <nav class="tabs" aria-label={label}>
      {tabs.map((tab) => (
        <a key={tab.label} href={tab.href} aria-current={tab.label === current ? "page" : undefined}>
          {tab.label}
        </a>
      ))}
    </nav>
  );
}

export function Stats({ children }: { children: ComponentChildren }): VNode {
  return <dl class="stats">{children}</dl>;
}

export function Stat({ label, note, children }: { label: string; note?: string; children: ComponentChildren }): VNode {
  return (
    <div>
      <dt>{label}</dt>
      <dd class="stat-value">{children}</dd>
      {note && <dd class="muted small">{note}</dd>}
    </div>
  );
}

/** Meter illustrates a fraction that the text next to it states. */
export function Meter({ fraction, tone = "" }: { fraction: number; tone?: string }): VNode {
  const width = fraction > 0 ? `max(2px, ${100 * Math.min(fraction, 1)}%)` : "0";
  return (
    <span class={`meter ${tone}`} aria-hidden="true">
      <span style={{ width }} />
    </span>
  );
}
