import type { ComponentChildren } from "preact";
import type { Limit } from "../api/types";
import { WINDOWS } from "../format";
import { useIsAdmin } from "../state/session";
import { Fields, type FieldSpec, integer, type Specs } from "./form";
import { Card } from "./layout";

const TYPES: Record<string, { title: string; initial: object }> = {
  job: { title: "Job limit", initial: { amount: 1 } },
  queue: { title: "Queue", initial: { amount: 1000 } },
  rate: { title: "Shared rate", initial: { count: 100, per_seconds: 60, mode: "wait" } },
  time: { title: "Time limit", initial: { duration: 3600 } },
  retry: { title: "Retry", initial: { amount: 3, duration: 10 } },
};

const isFixed = (limit: Limit) => (limit.style ?? "fixed") === "fixed";

/** Only a second, minute, hour or day can follow the leader's time zone. */
const needsUtc = ({ window }: Limit) => typeof window === "number" && !WINDOWS.has(window);

export const INHERIT_RATES: FieldSpec = {
  label: "Inherited shared rates",
  options: [
    [undefined, "Apply"],
    [false, "Drop"],
  ],
};

function rateSpecs(limit: Limit, defaultMode: string): Specs {
  return {
    style: {
      label: "Style",
      options: [
        [limit.style === "fixed" ? "fixed" : undefined, "Fixed"],
        ["sliding", "Sliding"],
        ["token_bucket", "Token bucket"],
      ],
    },
    burst: limit.style === "token_bucket" && integer("Burst", "Same as the rate"),
    mode: {
      label: "Mode",
      options: [
        [undefined, defaultMode],
        ["wait", "Wait"],
        ["skip", "Skip"],
      ],
    },
  };
}

function specs(limit: Limit): Specs {
  switch (limit.type) {
    case "job":
      return {
        amount: integer("Max jobs", "Unlimited", "At once; 0 is unlimited"),
        rate: integer("Rate", "Unlimited", "Starts or cost per window; 0 is unlimited"),
        window: { label: "Window", kind: "window" },
        ...rateSpecs(limit, "Wait if there is a queue"),
        align: isFixed(limit) && {
          label: "Alignment",
          options: needsUtc(limit)
            ? [["utc", "UTC"]]
            : [
                [limit.align === "local" ? "local" : undefined, "Leader's time zone"],
                ["utc", "UTC"],
              ],
        },
        cap_key: {
          label: "Shared capacity key",
          placeholder: "None",
          hint: "Jobs with the same key share a pool",
        },
        weight: integer("Weight", "1", "Worker capacity that each job takes"),
      };
    case "queue":
      return { amount: integer("Max queued jobs") };
    case "rate":
      return {
        key: { label: "Rate key" },
        count: integer("Rate"),
        per_seconds: { label: "Window", kind: "window" },
        ...rateSpecs(limit, "Default (skip)"),
      };
    case "time":
      return { duration: integer("Max run time (seconds)") };
    case "retry":
      return {
        amount: integer("Retries"),
        duration: integer("Delay (seconds)"),
        backoff: integer("Backoff factor", "1"),
      };
    default:
      return {};
  }
}

/** Replaces the options that the server rejects for the limit's style and window. */
function fitStyle(limit: Limit): Limit {
  const align = needsUtc(limit) ? "utc" : limit.align;
  return {
    ...limit,
    burst: limit.style === "token_bucket" ? limit.burst : undefined,
    align: isFixed(limit) ? align : undefined,
  };
}

export function LimitEditor({
  title,
  path,
  limits = [],
  onChange,
  children,
}: {
  title: string;
  path: string;
  limits?: Limit[];
  onChange: (limits: Limit[]) => void;
  /** Fields to show above the limits. */
  children?: ComponentChildren;
}) {
  const admin = useIsAdmin();
  const addable = Object.entries(TYPES).filter(
    ([type]) => type === "rate" || !limits.some((limit) => limit.type === type),
  );
  const buttons = addable.map(([type, { title, initial }]) => (
    <button
      key={type}
      type="button"
      class="small"
      onClick={() => onChange([...limits, { type, enabled: true, ...initial }])}
    >
      Add {title.toLowerCase()}
    </button>
  ));
  return (
    <Card title={title} aside={admin && buttons}>
      {children && <div class="body">{children}</div>}
      {!limits.length && (
        <p class="body muted">
          No limits are set here. {admin && "Add a job limit to set concurrency and rate."}
        </p>
      )}
      {limits.map((limit, index) => {
        const name = TYPES[limit.type]?.title ?? limit.type;
        const bound = {
          prefix: `${path}[${index}].`,
          value: limit,
          onChange: (next: Limit) => onChange(limits.with(index, fitStyle(next))),
        };
        return (
          <div key={index} class="limit" role="group" aria-label={name}>
            <div>
              <h3>{name}</h3>
              <Fields {...bound} specs={{ enabled: { label: "Enabled", kind: "checkbox" } }} />
            </div>
            <Fields {...bound} specs={specs(limit)} />
            {admin && (
              <button
                type="button"
                class="small"
                onClick={() => onChange(limits.toSpliced(index, 1))}
              >
                Remove
              </button>
            )}
          </div>
        );
      })}
    </Card>
  );
}
