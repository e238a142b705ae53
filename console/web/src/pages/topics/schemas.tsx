import type { VNode } from "preact";
import { api } from "../../api/client";
import { useResource } from "../../api/resource";
import type { Topic, TopicConfig } from "../../api/schema";
import { Unchecked } from "../../components/states";
import { count } from "../../format";
import { href } from "../../router";
import { SubjectLink } from "../schemas/names";

const shownSubjects = 4;

/** validationOf describes the configs of schema validation. It returns "" if the topic validates nothing. */
function validationOf(configs: TopicConfig[]): string {
  const value = (name: string): string | undefined => configs.find((c) => c.name === name)?.value;
  const parts = ["key", "value"].filter((part) => value(`confluent.${part}.schema.validation`) === "true");
  const mode = value("schema.validation") ?? "off";
  return mode === "off" || parts.length === 0 ? "" : `${mode}, for ${parts.map((part) => `${part}s`).join(" and ")}`;
}

/** TopicSchemas links to the subjects of a topic. It is absent if there are none, and the topic validates nothing. */
export function TopicSchemas({ topic }: { topic: Topic }): VNode {
  return topic.actions.includes("describe_configs") ? <WithValidation topic={topic} /> : <Subjects topic={topic} />;
}

function WithValidation({ topic }: { topic: Topic }): VNode {
  const params = { path: { topic: topic.name } };
  const configs = useResource([params], (signal) => api.GET("/topics/{topic}/configs", { params, signal }));
  return (
    <>
      <Subjects topic={topic} validation={configs.data && validationOf(configs.data.configs)} />
      <Unchecked resource={configs} what="the topic's schema validation" />
    </>
  );
}

function Subjects({ topic, validation }: { topic: Topic; validation?: string }): VNode | null {
  const params = { query: { topic: topic.name, limit: shownSubjects } };
  const subjects = useResource([params], (signal) => api.GET("/subjects", { params, signal }));
  const { data } = subjects;
  if (subjects.error) return <Unchecked resource={subjects} what="the topic's schemas" />;
  if (!data || (data.total === 0 && !validation)) return null;
  return (
    <dl class="topic-schemas">
      <div>
        <dt>Schemas</dt>
        <dd>
          {data.subjects.map((s) => (
            <SubjectLink key={s.subject} subject={s.subject} />
          ))}
          {data.total > shownSubjects && <a href={href(["schemas"], { topic: topic.name })}>All {count(data.total)}</a>}
          {data.total === 0 && "No subject is named after this topic"}
        </dd>
      </div>
      {validation !== undefined && (
        <div>
          <dt>Validation</dt>
          <dd>
            <a href={href(["topics", topic.name, "configs"])}>{validation || "off"}</a>
          </dd>
        </div>
      )}
    </dl>
  );
}
