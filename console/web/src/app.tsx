import type { VNode } from "preact";
import { useEffect, useRef } from "preact/hooks";
import { api, sessionChanged } from "./api/client";
import { useResource } from "./api/resource";
import { Header } from "./components/header";
import { Page } from "./components/layout";
import { Empty, Loaded } from "./components/states";
import { UnreachableBanner } from "./components/unreachable";
import { AccessPage } from "./pages/access/page";
import { ChartsPage } from "./pages/charts";
import { GroupPage } from "./pages/groups/group";
import { GroupsPage } from "./pages/groups/list";
import { LoginPage } from "./pages/login";
import { OverviewPage } from "./pages/overview/page";
import { RecordPage } from "./pages/records/record";
import { TopicsPage } from "./pages/topics/list";
import { TopicPage } from "./pages/topics/topic";
import { href, useRoute, type Route } from "./router";
import { SessionContext } from "./session";

export function App(): VNode {
  const route = useRoute();
  // The session is polled for two reasons: permissions change, and its failure shows that the node is gone.
  const session = useResource([], (signal) => api.GET("/session", { signal }));
  const { reload } = session;
  useEffect(() => {
    addEventListener(sessionChanged, reload);
    return () => removeEventListener(sessionChanged, reload);
  }, [reload]);

  // Screen readers and keyboard users start at the top of a new page, as they would after a page load.
  const main = useRef<HTMLElement>(null);
  const pageKey = JSON.stringify(route.path.length > 3 ? route.path : route.path.slice(0, 2));
  const shownKey = useRef(pageKey);
  useEffect(() => {
    if (shownKey.current === pageKey) return;
    shownKey.current = pageKey;
    scrollTo(0, 0);
    if (!main.current?.contains(document.activeElement)) main.current?.focus({ preventScroll: true });
  }, [pageKey]);

  return (
    <SessionContext.Provider value={session.data}>
      <a class="skip" href="#main">
        Skip to content
      </a>
      <Header section={route.path[0]} session={session.data} onSignOut={reload} />
      <main id="main" ref={main} tabIndex={-1}>
        {session.data && <UnreachableBanner session={session} />}
        <Loaded resource={session}>
          {(s) =>
            s.login_required ? <LoginPage onSignIn={reload} /> : <View key={s.user} route={route} onSignIn={reload} />
          }
        </Loaded>
      </main>
    </SessionContext.Provider>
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
        return <RecordPage topic={name} partition={partition} offset={offset} />;
      return <TopicPage key={name} name={name} tab={tab} query={query} />;
    case "groups":
      return name === undefined ? <GroupsPage query={query} /> : <GroupPage key={name} name={name} />;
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
