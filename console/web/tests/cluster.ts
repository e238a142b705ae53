// Reaches the cluster that integration/console has started, without the browser.
import { execFile } from "node:child_process";
import { dirname } from "node:path";
import { promisify } from "node:util";

export type NodeId = "n1" | "n2" | "n3";

interface Environment {
  nodes: Record<NodeId, { url: string; grpc: string; kafka: string }>;
  binary: string;
  prometheus: string;
  control: string;
}

if (!process.env.TEST_CLUSTER) throw new Error("these tests need a cluster; run them with make browser");
const env = JSON.parse(process.env.TEST_CLUSTER) as Environment;
export const nodes = env.nodes;

async function send<T>(method: string, url: string, body?: unknown, token?: string): Promise<T> {
  const headers = { "Content-Type": "application/json", ...(token && { Authorization: `Bearer ${token}` }) };
  const response = await fetch(url, { method, headers, body: JSON.stringify(body) });
  const text = await response.text();
  if (!response.ok) throw new Error(`${method} ${url}: ${response.status} ${text}`);
  return JSON.parse(text || "null") as T;
}

export function api<T>(method: string, path: string, body?: unknown, token?: string): Promise<T> {
  return send(method, `${nodes.n1.url}/api/v1${path}`, body, token);
}

export async function createTopic(name: string, records: object[] = []): Promise<void> {
  await api("POST", "/topics", { name });
  if (records.length > 0) await produce(name, records);
}

export function produce(topic: string, records: object[]): Promise<void> {
  return api("POST", `/topics/${topic}/records`, { records });
}

/** produceAs writes one record under a client's name, and returns the HTTP status. */
export async function produceAs(client: string, topic: string, record: object): Promise<number> {
  const headers = { "Content-Type": "application/json", "streamhouse-client-id": client };
  const body = JSON.stringify({ records: [record] });
  const response = await fetch(`${nodes.n1.url}/api/v1/topics/${topic}/records`, { method: "POST", headers, body });
  await response.text();
  return response.status;
}

export interface Ledger {
  /** The records of each partition of the topic orders, in the order of their offsets. */
  partitions: { key: string; value: string; timestamp_ms: number }[][];
  groups: { name: string; client_id: string; committed: number[] }[];
}

/** workload runs the workload of integration/console/workload_test.go on its first call, and returns its ledger. */
export const workload = (): Promise<Ledger> => send("POST", `${env.control}/workload`);
/** openTransaction creates a topic, and leaves a transaction with one record open in its partition 1. */
export const openTransaction = (): Promise<{ id: string; topic: string }> => send("POST", `${env.control}/transaction`);
export interface Proxied {
  /** The URLs of nginx: as the manual configures it, without TLS, and with the administrator's certificate. */
  secure: string;
  plain: string;
  privileged: string;
  /** A token of the administrator. */
  token: string;
}

/** proxy starts another cluster on its first call. It has TLS, enforces ACLs, and is behind nginx. */
export const proxy = (): Promise<Proxied> => send("POST", `${env.control}/proxy`);
export const kill = (node: NodeId): Promise<void> => send("POST", `${env.control}/kill/${node}`);
export const start = (node: NodeId): Promise<void> => send("POST", `${env.control}/start/${node}`);

/** source starts another cluster on its first call, with the topics of integration/console/mirror_test.go. */
export const source = (): Promise<{ url: string; grpc: string; kafka: string }> =>
  send("POST", `${env.control}/source`);
/** trimSource deletes the first five records of the source's topic visits. */
export const trimSource = (): Promise<void> => send("POST", `${env.control}/source/trim`);

export async function sourceApi<T>(method: string, path: string, body?: unknown): Promise<T> {
  return send(method, `${(await source()).url}/api/v1${path}`, body);
}

const run = promisify(execFile);

export async function cli<T>(...args: string[]): Promise<T> {
  return JSON.parse((await run(env.binary, [...args, "--addr", nodes.n1.grpc, "-o", "json"])).stdout) as T;
}

/** shell runs a command as a user would paste it. */
export async function shell(command: string, signal?: AbortSignal): Promise<void> {
  const PATH = `${dirname(env.binary)}:${process.env.PATH ?? ""}`;
  await run("bash", ["-c", command], { env: { ...process.env, PATH }, signal });
}

export interface Sample {
  labels: Record<string, string>;
  value: number;
}

export async function prometheus(query: string): Promise<Sample[]> {
  const url = `${env.prometheus}/api/v1/query?query=${encodeURIComponent(query)}`;
  const { data } = await send<{ data: { result: { metric: Sample["labels"]; value: [number, string] }[] } }>(
    "GET",
    url,
  );
  return data.result.map((r) => ({ labels: r.metric, value: Number(r.value[1]) }));
}
