import type { ComponentChildren, VNode } from "preact";
import { useId, useState } from "preact/hooks";
import { ApiError } from "../api/client";
import { invisibleIn, sentence } from "../format";
import { Text } from "./text";

/** Values reads the fields of a submitted form. */
export class Values {
  constructor(private readonly data: FormData) {}

  /** raw returns a field exactly as it was typed. */
  raw(name: string): string {
    const value = this.data.get(name);
    return typeof value === "string" ? value : "";
  }

  /** text returns a field without the whitespace that pasting often adds. */
  text(name: string): string {
    return this.raw(name).trim();
  }

  /** number returns the value of a number field, or undefined if it is empty. */
  number(name: string): number | undefined {
    return this.text(name) === "" ? undefined : Number(this.text(name));
  }

  checked(name: string): boolean {
    return this.data.has(name);
  }

  /** pairs parses lines of the form name=value. */
  pairs(name: string): [string, string][] {
    const lines = this.raw(name).split(/\r?\n/);
    return lines
      .filter((line) => line.trim() !== "")
      .map((line) => {
        const at = line.indexOf("=");
        if (at < 0) throw new ApiError("INVALID_FIELD", `the line "${line}" does not have the form name=value`);
        rejectInvisible(`the line "${line.trim()}"`, line.trim());
        return [line.slice(0, at).trim(), line.slice(at + 1).trim()];
      });
  }
}

/** rejectInvisible throws if text would be stored as something other than what the viewer sees. */
export function rejectInvisible(what: string, text: string, remedy = "remove it"): void {
  const found = invisibleIn(text);
  if (found) throw new ApiError("INVALID_FIELD", `${what} contains ${found}; ${remedy}`);
}

/** checkInputs finds the mistakes in one-line fields that neither the viewer nor the browser can see. */
function checkInputs(form: HTMLFormElement): void {
  for (const input of form.querySelectorAll<HTMLInputElement>("input[type=text][name]")) {
    const what = `the field ${input.labels?.[0]?.textContent ?? input.name}`;
    if (input.required && input.value.trim() === "") throw new ApiError("INVALID_FIELD", `${what} has only spaces`);
    if (input.value !== input.defaultValue) rejectInvisible(what, input.value.trim());
  }
}

interface FormProps {
  onSubmit: (values: Values) => Promise<void>;
  /** Prevents every way of submitting the form. */
  blocked?: boolean;
  /** Renders the buttons. */
  footer: (busy: boolean) => ComponentChildren;
  children: ComponentChildren;
}

function describeFailure(cause: unknown): string {
  if (cause instanceof ApiError && cause.reason === "PRECONDITION_FAILED") {
    return `nothing was changed, because ${cause.message.replace(/: its (id|revision) is [^:]*$/, "")}. Close this dialog to see the current state`;
  }
  if (cause instanceof ApiError && cause.reason === "UNREACHABLE") {
    return `${cause.message}, so the request may or may not have taken effect`;
  }
  return cause instanceof Error ? cause.message : String(cause);
}

/** useFirst returns the value from the first render, so that polling cannot change a field in an open form. */
function useFirst<T>(value: T): T {
  return useState(value)[0];
}

/** reveal is a ref. The end of a long form can be outside the visible part of its dialog. */
function reveal(element: HTMLElement | null): void {
  element?.scrollIntoView({ block: "nearest" });
}

/** Form runs onSubmit once at a time, and shows its error next to the input that caused it. */
export function Form({ onSubmit, blocked, footer, children }: FormProps): VNode {
  const [busy, setBusy] = useState(false);
  const [error, setError] = useState("");
  const submit = (event: Event): void => {
    event.preventDefault();
    if (busy || blocked) return;
    setBusy(true);
    setError("");
    const run = async (form: HTMLFormElement): Promise<void> => {
      checkInputs(form);
      await onSubmit(new Values(new FormData(form)));
    };
    run(event.currentTarget as HTMLFormElement)
      .catch((cause: unknown) => setError(describeFailure(cause)))
      .finally(() => setBusy(false));
  };
  return (
    <form class="form" method="post" aria-busy={busy} onSubmit={submit}>
      {children}
      {error && (
        <p class="notice bad" role="alert" ref={reveal}>
          <Text>{sentence(error)}</Text>
        </p>
      )}
      <div class="actions">{footer(busy)}</div>
    </form>
  );
}

interface FieldProps {
  label: ComponentChildren;
  hint?: string;
  /** Renders the control with the attributes that link it to its label and hint. */
  children: (attributes: { id: string; "aria-describedby"?: string }) => VNode;
}

export function Field({ label, hint, children }: FieldProps): VNode {
  const id = useId();
  return (
    <div class="field">
      <label for={id}>{label}</label>
      {children({ id, "aria-describedby": hint ? `${id}-hint` : undefined })}
      {hint && (
        <span id={`${id}-hint`} class="muted small">
          {hint}
        </span>
      )}
    </div>
  );
}

interface InputProps {
  label: string;
  name: string;
  hint?: string;
  initial?: string | number;
  placeholder?: string;
  required?: boolean;
}

export function Input({ label, hint, initial, ...rest }: InputProps): VNode {
  const first = useFirst(initial);
  return (
    <Field label={label} hint={hint}>
      {(link) => <input type="text" autocomplete="off" spellcheck={false} defaultValue={first} {...link} {...rest} />}
    </Field>
  );
}

export function NumberInput({ label, hint, initial, ...rest }: InputProps & { min: number; step?: "any" }): VNode {
  const first = useFirst(initial);
  return (
    <Field label={label} hint={hint}>
      {(link) => <input type="number" defaultValue={first} {...link} {...rest} />}
    </Field>
  );
}

/** In a TextArea of one row, Enter does nothing, because the line break would be out of sight. */
export function TextArea({ label, hint, initial, ...rest }: InputProps & { rows: number }): VNode {
  const first = useFirst(initial);
  const onKeyDown = (event: KeyboardEvent): void => {
    if (rest.rows === 1 && event.key === "Enter" && !event.isComposing) event.preventDefault();
  };
  return (
    <Field label={label} hint={hint}>
      {(link) => <textarea spellcheck={false} defaultValue={first} onKeyDown={onKeyDown} {...link} {...rest} />}
    </Field>
  );
}

interface SelectProps<T extends string> {
  label: string;
  name?: string;
  hint?: string;
  /** Maps each value to its label. */
  options: Record<T, string>;
  value: T;
  onChange: (value: T) => void;
}

export function Select<T extends string>({ label, name, hint, options, value, onChange }: SelectProps<T>): VNode {
  return (
    <Field label={label} hint={hint}>
      {(link) => (
        <select {...link} name={name} value={value} onChange={(e) => onChange(e.currentTarget.value as T)}>
          {Object.entries<string>(options).map(([option, text]) => (
            <option key={option} value={option}>
              {text}
            </option>
          ))}
        </select>
      )}
    </Field>
  );
}

interface CheckboxProps {
  label: string;
  name: string;
  initial?: boolean;
  onChange?: (checked: boolean) => void;
}

export function Checkbox({ label, name, initial, onChange }: CheckboxProps): VNode {
  return (
    <label class="checkbox">
      <input
        type="checkbox"
        name={name}
        defaultChecked={useFirst(initial)}
        onChange={(e) => onChange?.(e.currentTarget.checked)}
      />{" "}
      {label}
    </label>
  );
}

/** oneOf returns value if it is a key of options, and fallback otherwise. It validates query parameters. */
export function oneOf<T extends string>(
  options: Record<T, unknown>,
  value: string | null | undefined,
  fallback: NoInfer<T>,
): T {
  return value && Object.hasOwn(options, value) ? (value as T) : fallback;
}
