import type { ComponentChildren, VNode } from "preact";
import { useEffect, useLayoutEffect, useRef } from "preact/hooks";
import { createStore } from "../state/store";
import { Form, type FormProps } from "./form";
import { LoadState } from "./layout";

// Dialogs live outside of tables, whose rows can disappear at any time.
export const dialog = createStore<VNode | undefined>(undefined);
const toast = createStore<{ text: string } | undefined>(undefined);

export const closeDialog = () => dialog.set(undefined);
export const notify = (text: string) => toast.set({ text });

export function Overlays() {
  const message = toast.use();
  useEffect(() => {
    const timer = setTimeout(() => toast.set(undefined), 5000 + 40 * (message?.text.length ?? 0));
    return () => clearTimeout(timer);
  }, [message]);
  return (
    <>
      {dialog.use()}
      <div role="status">{message && <p class="toast">{message.text}</p>}</div>
    </>
  );
}

export function Dialog({ title, children }: { title: string; children: ComponentChildren }) {
  const ref = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => {
    const element = ref.current;
    element?.showModal();
    // Closing returns the focus to the button that opened the dialog.
    return () => element?.close();
  }, []);
  return (
    <dialog ref={ref} aria-label={title} onCancel={closeDialog}>
      <h2>{title}</h2>
      {children}
    </dialog>
  );
}

/** Reports the result of a form, in place of its dialog. */
export function ResultDialog({ title, children }: { title: string; children: ComponentChildren }) {
  return (
    <Dialog title={title}>
      <div class="stack">
        {children}
        <div class="actions end">
          <button class="primary" onClick={closeDialog}>
            Done
          </button>
        </div>
      </div>
    </Dialog>
  );
}

/** Stands in for a dialog until its data has loaded. */
export function LoadingDialog({ title, error }: { title: string; error?: Error }) {
  return (
    <Dialog title={title}>
      <div class="stack">
        <LoadState error={error} />
        <div class="actions end">
          <button onClick={closeDialog}>Close</button>
        </div>
      </div>
    </Dialog>
  );
}

/** A form that closes and shows the message `done`, or one that it returns, when it succeeds. */
export function FormDialog({
  title,
  done,
  onSubmit,
  ...form
}: FormProps & { title: string; done?: string }) {
  async function submit() {
    const opened = dialog.get();
    const result = await onSubmit();
    if (dialog.get() === opened) closeDialog();
    const message = typeof result === "string" ? result : done;
    if (message && !dialog.get()) notify(message);
  }
  return (
    <Dialog title={title}>
      <Form
        {...form}
        onSubmit={submit}
        buttons={
          <>
            {form.buttons}
            <button type="button" onClick={closeDialog}>
              Close
            </button>
          </>
        }
      />
    </Dialog>
  );
}

/** A button that opens its child, a dialog. */
export function DialogButton({
  label,
  primary,
  children,
}: {
  label: string;
  primary?: boolean;
  children: VNode;
}) {
  return (
    <button
      type="button"
      class={primary ? "primary" : undefined}
      onClick={() => dialog.set(children)}
    >
      {label}
    </button>
  );
}

/** A button that asks before it acts. */
export function Confirm({
  label,
  children,
  ...props
}: {
  label: string;
  title: string;
  done: string;
  onSubmit: () => Promise<unknown>;
  children: ComponentChildren;
}) {
  return (
    <DialogButton label={label}>
      <FormDialog {...props} submit={label} danger>
        <p>{children}</p>
      </FormDialog>
    </DialogButton>
  );
}
