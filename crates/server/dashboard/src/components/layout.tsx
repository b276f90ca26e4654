import { type ComponentChildren as Children } from "preact";
import { useEffect } from "preact/hooks";
import { number, words } from "../format";

export function PageHeader(props: {
  title: string;
  parent?: string;
  subtitle?: Children;
  children?: Children;
}) {
  useEffect(() => {
    document.title = `${props.title} · fermata`;
  }, [props.title]);
  return (
    <div class="page-header">
      <div>
        {props.parent && <a href={`#/${props.parent}`}>← {words(props.parent)}</a>}
        <h1>{props.title}</h1>
        {props.subtitle && <p class="muted">{props.subtitle}</p>}
      </div>
      <div class="actions">{props.children}</div>
    </div>
  );
}

export function Card(props: { title: string; aside?: Children; children: Children }) {
  return (
    <section class="card" aria-label={props.title}>
      <header>
        <h2>{props.title}</h2>
        <div class="actions muted">{props.aside}</div>
      </header>
      {props.children}
    </section>
  );
}

export function Tile({
  label,
  value,
  children,
}: {
  label: string;
  value: Children;
  children?: Children;
}) {
  return (
    <div class="card tile">
      <span class="muted">{label}</span>
      <strong>{typeof value === "number" ? number(value) : (value ?? "–")}</strong>
      <small>{children}</small>
    </div>
  );
}

export function Empty({
  title,
  command,
  children,
}: {
  title: string;
  command?: string;
  children: Children;
}) {
  return (
    <div class="empty">
      <b>{title}</b>
      <p class="muted">{children}</p>
      {command && <code>{command}</code>}
    </div>
  );
}

export function Facts({ items }: { items: Record<string, Children> }) {
  return (
    <dl>
      {Object.entries(items).map(([name, value]) => (
        <div key={name}>
          <dt>{name}</dt>
          <dd>{value ?? "–"}</dd>
        </div>
      ))}
    </dl>
  );
}

/** Shows the error of a load, or a placeholder until there is data. */
export function LoadState({ data, error }: { data?: unknown; error?: Error }) {
  if (error) {
    return (
      <p class="notice bad" role="alert">
        {data ? "Not up to date: " : ""}
        {error.message}
      </p>
    );
  }
  return data ? null : <p class="empty muted">Loading…</p>;
}
