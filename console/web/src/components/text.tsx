import type { VNode } from "preact";
import { useEffect, useState } from "preact/hooks";
import { recent, visible } from "../format";

/** Text shows a string that a client chose. The string cannot reorder, hide or overflow the text around it. */
export function Text({ children }: { children: string }): VNode {
  return <bdi>{visible(children)}</bdi>;
}

export function Time({ ms }: { ms: number }): VNode {
  return <time title={new Date(ms).toISOString()}>{recent(ms)}</time>;
}

export type Tone = "good" | "warning" | "bad" | "neutral";

export function Badge({ tone, children }: { tone: Tone; children: string }): VNode {
  return <span class={`badge ${tone}`}>{children}</span>;
}

/** CopyButton is absent where the browser offers no clipboard, which is on plain HTTP other than loopback. */
export function CopyButton({ text, label = "Copy" }: { text: string; label?: string }): VNode | null {
  const [outcome, setOutcome] = useState("");
  useEffect(() => {
    if (outcome === "") return; // A timer from before the click would clear its outcome immediately.
    const timer = setTimeout(() => setOutcome(""), 1500);
    return () => clearTimeout(timer);
  }, [outcome]);
  if (!isSecureContext) return null;
  const copy = (): void => {
    navigator.clipboard.writeText(text).then(
      () => setOutcome("Copied"),
      () => setOutcome("Not copied"),
    );
  };
  return (
    <button type="button" class="quiet" aria-live="polite" onClick={copy}>
      {outcome || label}
    </button>
  );
}

export function Command({ children }: { children: string }): VNode {
  return (
    <div class="command">
      <code>{children}</code>
      <CopyButton text={children} />
    </div>
  );
}
