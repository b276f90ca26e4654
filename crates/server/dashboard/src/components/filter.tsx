import { useLayoutEffect, useState } from "preact/hooks";
import { route, setQuery } from "../state/route";

/** A search box that is bound to a parameter of the page's URL. */
export function Filter({ name, label }: { name: string; label: string }) {
  const applied = route.use().query[name] ?? "";
  const [text, setText] = useState(applied);
  useLayoutEffect(() => setText(applied), [applied]);
  useLayoutEffect(() => {
    if (text === applied) return;
    const timer = setTimeout(() => setQuery({ [name]: text, page: undefined }), 200);
    return () => clearTimeout(timer);
  }, [text]);
  return (
    <input
      type="search"
      aria-label={label}
      placeholder={label}
      value={text}
      onInput={(event) => setText(event.currentTarget.value)}
    />
  );
}
