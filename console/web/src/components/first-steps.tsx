import type { VNode } from "preact";
import { root } from "../paths";
import { useSession } from "../session";
import { Command } from "./text";

/** FirstSteps shows commands that fill an empty cluster or topic. They name the node that serves the page. */
export function FirstSteps({ topic }: { topic?: string }): VNode {
  const session = useSession();
  const name = topic ?? "greetings";
  const token = session.security_mode === "enforce" ? ' -H "Authorization: Bearer $STREAMHOUSE_TOKEN"' : "";
  const post = (path: string, body: string): string =>
    `curl${token} ${location.origin}${root}/api/v1/${path} --json '${body}'`;
  const plain = session.security_mode !== "enforce" && location.protocol === "http:";
  return (
    <div class="steps">
      {topic === undefined && (
        <>
          <p>Create a topic:</p>
          <Command>{post("topics", `{"name":"${name}","partitions":3}`)}</Command>
        </>
      )}
      <p>Write a record:</p>
      <Command>{post(`topics/${name}/records`, '{"records":[{"key":"first","value":"hello"}]}')}</Command>
      {plain && session.kafka_addr && (
        <>
          <p>Or write one with any Kafka client:</p>
          <Command>{`echo hello | kcat -b ${session.kafka_addr} -P -t ${name}`}</Command>
        </>
      )}
      {plain && topic === undefined && (
        <>
          <p>To see a busy cluster, start the development cluster with a demo workload:</p>
          <Command>make dev DEV_ARGS=--demo</Command>
        </>
      )}
    </div>
  );
}
