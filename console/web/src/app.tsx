import type { ComponentChildren, VNode } from "preact";
import { useEffect, useErrorBoundary, useRef } from "preact/hooks";
import { api, sessionChanged } from "./api/client";
import { Outage, useResource } from "./api/resource";
import { Header } from "./components/header";
import { Page } from "./components/layout";
import { SignOutNotice, useSignOut } from "./components/sign-out";
import { Empty, Loaded } from "./components/states";
import { Text } from "./components/text";
import { UnreachableBanner } from "./components/unreachable";
import { AccessPage } from "./pages/access/page";
import { BalancePage } from "./pages/balance/page";
import { ChartsPage } from "./pages/charts";
import { ClientPage } from "./pages/clients/client";
import { ClientsPage } from "./pages/clients/list";
import { EventsPage } from "./pages/events";
import { GroupPage } from "./pages/groups/group";
import { GroupsPage } from "./pages/groups/list";
import { LoginPage } from "./pages/login";
import { MirrorsPage } from "./pages/mirrors/list";
import { MirrorPage } from "./pages/mirrors/mirror";
import { OverviewPage } from "./pages/overview/page";
import { QueuesPage } from "./pages/queues/list";
import { QueuePage } from "./pages/queues/queue";
import { RecordPage } from "./pages/records/record";
import { SchemasPage } from "./pages/schemas/list";
import { SubjectPage } from "./pages/schemas/subject";
import { TopicsPage } from "./pages/topics/list";
import { TopicPage } from "./pages/topics/topic";
import { DeletedTopicsPage } from "./pages/topics/trash";
import { TransactionsPage } from "./pages/transactions/list";
import { TransactionPage } from "./pages/transactions/transaction";
import { href, useRoute, type Route } from "./router";
import { SessionContext, sessionTimeoutMs } from "./session";

export function App(): VNode {
  const route = useRoute();
  // The session is polled for two reasons: permissions change, and its failure shows that the node is gone.
  const session = useResource([], (signal) =>
    api.GET("/session", { signal: AbortSignal.any([signal, AbortSignal.timeout(sessionTimeoutMs)]) }),
  );
  const { reload } = session;
  const signOut = useSignOut(session.data);
  useEffect(() => {
    addEventListener(sessionChanged, reload);
    return () => removeEventListener(sessionChanged, reload);
  }, [reload]);

  // After a navigation, screen readers and keyboard users continue in the new content, unless they are already in it.
  const main = useRef<HTMLElement>(null);
  const pageKey = JSON.stringify(route.path.length > 3 ? route.path : route.path.slice(0, 2));
  const shown = useRef({ route, pageKey });
  useEffect(() => {
    if (shown.current.route === route) return;
    if (shown.current.pageKey !== pageKey) scrollTo(0, 0);
    shown.current = { route, pageKey };
    if (!main.current?.contains(document.activeElement)) main.current?.focus({ preventScroll: true });
  }, [route, pageKey]);

  return (
    <SessionContext.Provider value={session.data}>
      <a class="skip" href="#main">
        Skip to content
      </a>
      <Header section={route.path[0]} session={session.data} signOut={signOut} />
      <main id="main" ref={main} tabIndex={-1}>
        <SignOutNotice signOut={signOut} />
        {session.data && <UnreachableBanner session={session} />}
        {session.data?.proxy_identity && (
          <p class="notice warning">
            The proxy presents a client certificate to the node, so every visitor acts as{" "}
            <Text>{session.data.user}</Text> without signing in.
          </p>
        )}
        <Loaded resource={session}>
          {(s) =>
            s.login_required ? (
              <LoginPage onSignIn={reload} />
            ) : (
              <Boundary key={pageKey + s.user}>
                <Outage.Provider value={session.error?.reason === "UNREACHABLE" ? session.error : undefined}>
                  <View route={route} onSignIn={reload} />
                </Outage.Provider>
              </Boundary>
            )
          }
        </Loaded>
      </main>
    </SessionContext.Provider>
  );
}

/** Boundary catches errors in rendering. They can occur if the page is older than the node's release. */
function Boundary({ children }: { children: ComponentChildren }): VNode {
  const [error] = useErrorBoundary((cause) => reportError(cause)) as [unknown, unknown];
  if (!error) return <>{children}</>;
  return (
    <Empty title="The console failed to show this page">
      <button onClick={() => location.reload()}>Reload</button>
    </Empty>
  );
}

function View({ route: { path, query }, onSignIn }: { route: Route; onSignIn: () => void }): VNode {
  const [section, name, tab, partition, offset] = path;
  switch (section) {
    case undefined:
      return <OverviewPage />;
    case "topics":
      if (name === undefined) return <TopicsPage query={query} />;
      if (tab === "records" && partition && offset)
        return <RecordPage topic={name} partition={partition} offset={offset} query={query} />;
      return <TopicPage key={name} name={name} tab={tab} query={query} />;
    case "deleted-topics":
      return <DeletedTopicsPage query={query} />;
    case "schemas": {
      const subject = query.get("name") ?? "";
      return name === undefined ? (
        <SchemasPage query={query} />
      ) : (
        <SubjectPage key={subject} name={subject} query={query} />
      );
    }
    case "groups":
      return name === undefined ? <GroupsPage query={query} /> : <GroupPage key={name} name={name} />;
    case "queues":
      return name === undefined ? (
        <QueuesPage query={query} />
      ) : (
        <QueuePage key={name} name={name} tab={tab} query={query} />
      );
    case "transactions": {
      const id = query.get("id") ?? "";
      return name === undefined ? <TransactionsPage query={query} /> : <TransactionPage key={id} id={id} />;
    }
    case "clients":
      return name === undefined ? (
        <ClientsPage query={query} />
      ) : (
        <ClientPage name={query.get("name") ?? ""} user={query.get("user") ?? ""} />
      );
    case "mirrors":
      return name === undefined ? <MirrorsPage /> : <MirrorPage key={name} name={name} query={query} />;
    case "events":
      return <EventsPage query={query} />;
    case "balance":
      return <BalancePage />;
    case "charts":
      return <ChartsPage name={name} query={query} />;
    case "access":
      return <AccessPage tab={name} query={query} />;
    case "login":
      return <LoginPage onSignIn={onSignIn} next={href([])} />;
    default:
      return (
        <Page title="Page not found">
          <Empty title="There is no page at this address">
            <a href={href([])}>Go to the overview</a>
          </Empty>
        </Page>
      );
  }
}
