// Types that keep out of a task's params and value whatever JSON would turn into something else.

/** `T` with `never` in place of each part that would not arrive as its type. */
type Json<T, Whole = T> = unknown extends T
  ? T
  : T extends string | number | boolean | null | undefined | void
    ? T
    : // A small bigint arrives as a number.
      T extends bigint
      ? number extends Whole
        ? T
        : never
      : // eslint-disable-next-line @typescript-eslint/no-unsafe-function-type
        T extends Function | symbol
        ? never
        : T extends readonly (infer Item)[]
          ? readonly JsonItem<Item>[]
          : // An error has no methods, but its fields are not enumerable.
            [T, keyof Error] extends [Error, keyof T]
            ? never
            : JsonFields<T>;

type JsonFields<T> = { [Key in keyof T]: Json<T[Key]> };

/** In an array, `undefined` arrives as null. */
type JsonItem<T, Whole = T> = unknown extends T ? T : T extends undefined ? never : Json<T, Whole>;

/**
 * Adds nothing to a type if `T` extends `Valid`. Otherwise the compiler's error shows `Problem`.
 *
 * A conditional type alone would reject every type parameter, as in a generic wrapper around `task()`.
 * For an index that it cannot resolve yet, the compiler ignores a branch of `any`, and so picks `valid`.
 */
type Require<T, Valid, Problem extends string> = {
  valid: unknown;
  [invalid: number]: Record<Problem, never>;
  // eslint-disable-next-line @typescript-eslint/no-explicit-any
}[[T] extends [Valid] ? "valid" : any];

export type RequireJson<T, Problem extends string> = Require<T, Json<T>, Problem>;

/** Params must not be an array. */
export type RequireRecord<T> = Require<
  unknown extends T ? true : [T] extends [readonly unknown[]] ? false : true,
  true,
  "params must be an object"
>;

/** The type of a job's value, for a handler that returns `T`. */
export type StoredValue<T> = unknown extends T ? T : T extends void ? null : T;
