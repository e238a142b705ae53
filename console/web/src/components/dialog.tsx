import { createContext, type ComponentChildren, type VNode } from "preact";
import { useContext, useId, useLayoutEffect, useRef, useState } from "preact/hooks";
import { pageOutdated } from "../api/resource";
import { useSession } from "../session";
import { Field, Form, type Values } from "./form";
import { CopyButton, Text } from "./text";

/** Dialog is modal. The browser traps the focus in it, and closes it on Escape. */
export function Dialog(props: { title: string; onClose: () => void; children: ComponentChildren }): VNode {
  const ref = useRef<HTMLDialogElement>(null);
  const titleId = useId();
  useLayoutEffect(() => {
    const opener = document.activeElement;
    const dialog = ref.current;
    dialog?.showModal();
    return () => {
      // The request may have failed because the object has changed.
      if (dialog?.querySelector("[role=alert]")) dispatchEvent(new Event(pageOutdated));
      dialog?.close();
      if (opener instanceof HTMLElement) opener.focus();
    };
  }, []);
  // Closing the dialog would not undo a request in flight, but would hide its result.
  const keepWhileBusy = (event: Event): void => {
    if (ref.current?.querySelector("[aria-busy=true]")) event.preventDefault();
  };
  return (
    <dialog ref={ref} aria-labelledby={titleId} onCancel={keepWhileBusy} onClose={props.onClose}>
      <h2 id={titleId}>
        <Text>{props.title}</Text>
      </h2>
      {props.children}
    </dialog>
  );
}

interface ActionFormProps {
  submitLabel: string;
  /** Marks the action as destructive. The viewer must type this name before submitting. */
  confirmName?: string;
  onSubmit: (values: Values) => Promise<void>;
  onCancel: () => void;
  children: ComponentChildren;
}

export function ActionForm({ submitLabel, confirmName, onSubmit, onCancel, children }: ActionFormProps): VNode {
  const [typed, setTyped] = useState("");
  const cluster = useSession().cluster_name;
  const destructive = confirmName !== undefined;
  // A group's name may contain characters that nobody can type, so they are left out of the comparison.
  const typeable = (name: string): string => name.replace(/\p{C}/gu, "").trim();
  const confirmed = !destructive || typeable(typed) === typeable(confirmName);
  return (
    <Form
      onSubmit={onSubmit}
      blocked={!confirmed}
      footer={(busy) => (
        <>
          <button type="button" disabled={busy} onClick={onCancel}>
            Cancel
          </button>
          <button type="submit" class={destructive ? "danger" : "primary"} disabled={busy || !confirmed}>
            {submitLabel}
          </button>
        </>
      )}
    >
      {children}
      {destructive && (
        <Field
          label={
            <>
              Type <code>{typeable(confirmName)}</code> to confirm this change in the cluster <b>{cluster}</b>
            </>
          }
        >
          {(link) => (
            <input
              {...link}
              type="text"
              autocomplete="off"
              value={typed}
              onInput={(e) => setTyped(e.currentTarget.value)}
            />
          )}
        </Field>
      )}
    </Form>
  );
}

interface OpenerProps {
  label: string;
  /** The dialog's title. It is also the button's accessible name, so it must start with the label. */
  title?: string;
  look?: "primary" | "quiet";
  /** Disables the button, and says why. */
  disabled?: string;
}

type DialogProps = OpenerProps & { children: (close: () => void) => ComponentChildren };

/** Reloading is true while the page's object is being reloaded after a change. */
export const Reloading = createContext(false);

/**
 * OpenDialog keeps the props from the moment at which it opened. The page keeps polling behind it, and the dialog must
 * neither describe nor change an object that has taken the name since.
 */
function OpenDialog({ opener, onClose }: { opener: DialogProps; onClose: () => void }): VNode | null {
  const reloading = useContext(Reloading);
  const [shown, setShown] = useState(reloading ? undefined : opener);
  if (!shown && !reloading) setShown(opener);
  return shown ? (
    <Dialog title={shown.title ?? shown.label} onClose={onClose}>
      {shown.children(onClose)}
    </Dialog>
  ) : null;
}

/** DialogButton is a button that opens a dialog. Its children must keep their state in components of their own. */
export function DialogButton(props: DialogProps): VNode {
  const [open, setOpen] = useState(false);
  const close = (): void => setOpen(false);
  return (
    <>
      <button
        class={props.look}
        aria-label={props.title}
        aria-haspopup="dialog"
        disabled={props.disabled !== undefined}
        title={props.disabled}
        onClick={() => setOpen(true)}
      >
        {props.label}
      </button>
      {open && <OpenDialog opener={props} onClose={close} />}
    </>
  );
}

interface ActionProps extends OpenerProps {
  submitLabel?: string;
  confirmName?: string;
  run: (values: Values) => Promise<unknown>;
  onDone?: () => void;
  children: ComponentChildren;
}

/** Action is a button that opens a form, and closes it once its request has succeeded. */
export function Action({ submitLabel, confirmName, run, onDone, children, ...opener }: ActionProps): VNode {
  return (
    <DialogButton {...opener}>
      {(close) => (
        <ActionForm
          submitLabel={submitLabel ?? opener.label}
          confirmName={confirmName}
          onCancel={close}
          onSubmit={async (values) => {
            await run(values);
            close();
            onDone?.();
          }}
        >
          {children}
        </ActionForm>
      )}
    </DialogButton>
  );
}

/** focusOnMount is a ref. An inline function would be called again, and take the focus, after every poll. */
export function focusOnMount(element: HTMLElement | null): void {
  element?.focus();
}

/** Secret shows a generated credential, which cannot be retrieved again. */
export function Secret({ secret, onClose }: { secret: string; onClose: () => void }): VNode {
  return (
    <div class="form">
      <p role="status">Copy it now. The cluster stores only a hash, and cannot show it again.</p>
      <div class="command">
        <code>{secret}</code>
        <CopyButton text={secret} />
      </div>
      <div class="actions">
        <button class="primary" ref={focusOnMount} onClick={onClose}>
          Done
        </button>
      </div>
    </div>
  );
}
