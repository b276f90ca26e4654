// Only compiled. Under exactOptionalPropertyTypes, every optional option must accept `undefined`.
import type * as client from "fermata-client";

type Unset<T> = { [Key in keyof T]: object extends Pick<T, Key> ? undefined : T[Key] };
/** The names of the options that refuse it. */
type Refusing<T> = T extends unknown
  ? { [Key in keyof T]-?: Pick<Unset<T>, Key> extends Pick<T, Key> ? never : Key }[keyof T]
  : never;
type OptionsOf<T> = {
  [Key in keyof T]: T[Key] extends (...args: infer Args) => unknown
    ? Exclude<Extract<Args[number], object>, Iterable<unknown> | CallableFunction>
    : never;
}[keyof T];

type Options =
  | OptionsOf<client.Fermata>
  | OptionsOf<client.Quota>
  | OptionsOf<client.Permit>
  | OptionsOf<client.Job<null>>
  | OptionsOf<client.RunningJob<null>>
  | client.FermataOptions
  | client.InlineLimit
  | client.JobSubmission
  | client.Price
  | client.QuotaLimits
  | client.QuotaPlan
  | client.RunningJobFields
  | client.TaskSpawnOptions
  | client.TaskSubmitOptions;

export const refusing: Record<Refusing<Options>, never> = {};
