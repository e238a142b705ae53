import type { VNode } from "preact";
import { api } from "../../api/client";
import { useResource } from "../../api/resource";
import type { Transaction } from "../../api/schema";
import { Page, Tabs } from "../../components/layout";
import { Empty, Incomplete, Loaded } from "../../components/states";
import { Pager, Table, type Column } from "../../components/table";
import { href } from "../../router";
import { age, Blocked, blocked, StateBadge, timeout, TransactionLink } from "./states";

const unfinishedTab = { label: "Unfinished", href: href(["transactions"]) };
const allTab = { label: "All ids", href: href(["transactions"], { all: 1 }) };

function columns(nowMs: number): Column<Transaction>[] {
  return [
    { title: "Transactional id", cell: (t) => <TransactionLink id={t.id} /> },
    { title: "State", cell: (t) => <StateBadge state={t.state} /> },
    { title: "Blocks", secondary: true, cell: (t) => <Blocked names={blocked(t)} /> },
    { title: "Age", kind: "number", cell: (t) => age(t, nowMs) },
    { title: "Timeout", kind: "number", secondary: true, cell: timeout },
  ];
}

export function TransactionsPage({ query }: { query: URLSearchParams }): VNode {
  const all = query.has("all");
  const cursor = query.get("cursor") ?? undefined;
  const params = { query: { all, cursor, limit: 50 } };
  const transactions = useResource([params], (signal) => api.GET("/transactions", { params, signal }));
  return (
    <Page title="Transactions">
      <Tabs label="Transactions" tabs={[unfinishedTab, allTab]} current={(all ? allTab : unfinishedTab).label} />
      <div class="card">
        <Loaded resource={transactions}>
          {(list) => (
            <>
              <Incomplete shards={list.unavailable_shards} />
              {list.transactions.length > 0 && (
                <Table
                  label="Transactional ids"
                  columns={columns(list.time_ms)}
                  rows={list.transactions}
                  rowKey={(t) => t.id}
                />
              )}
              {list.transactions.length === 0 && list.unavailable_shards.length === 0 && (
                <Empty title={all ? "There are no transactional ids" : "There are no unfinished transactions"}>
                  <p>Only the ids that you may describe are listed.</p>
                </Empty>
              )}
              <Pager page={list} shown={list.transactions.length} unit="on this page" cursor={cursor} />
            </>
          )}
        </Loaded>
      </div>
    </Page>
  );
}
