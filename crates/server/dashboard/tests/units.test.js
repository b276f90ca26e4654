// Functions that need no browser.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { periodStart } from "../src/calendar.ts";
import { isDollars, parseCount, parseDollars } from "../src/count.ts";
import { lengthInput, parseLength } from "../src/length.ts";
import { parseList } from "../src/list.ts";
import { dollars, dollarsInput } from "../src/money.ts";

test("lists are split at commas, without empty names", () => {
  assert.deepEqual(parseList(" eu,worker 1 ,, "), ["eu", "worker 1"]);
  assert.deepEqual(parseList(""), []);
});

test("window lengths take units, and are shown exactly", () => {
  for (const [count, shown, ...texts] of [
    [10, "10 s", "10", "10s", " Per 10 seconds "],
    [90, "90 s", "90 sec"],
    [300, "5 min", "5m"],
    [7200, "2 h", "2 hours"],
    [604_800, "7 d", "7 days"],
  ]) {
    assert.equal(lengthInput(count), shown);
    for (const text of [shown, ...texts]) assert.deepEqual(parseLength(text), { count }, text);
  }
  for (const text of ["", "s", "-1", "1.5h", "10 ms", "1 month"])
    assert.match(parseLength(text).problem, /not a length/, text);
});

test("counts take groups and suffixes", () => {
  for (const [count, ...texts] of [
    [0, "0", "0k"],
    [1001, "1.001k"],
    [90_000, "90000", "90,000", "90_000", "90k", " 90K "],
    [1_500_000, "1.5M", "1,500,000", "1.5000000M"],
    [2e9, "2B", "2G"],
  ]) {
    for (const text of texts) assert.deepEqual(parseCount(text), { count }, text);
  }
});

test("unclear counts are refused with a reason", () => {
  for (const [reason, ...texts] of [
    [/m means minutes/, "50m", "1.5m"],
    [/ambiguous/, "1,5", "0,500", "1.000", "1000,000"],
    [/not a whole number/, "1.0005k"],
    [/too large/, "99999999G"],
    [/not a count/, "", "k", "-1", "1e3", "1,5k", "2b", "1.k"],
  ]) {
    for (const text of texts) assert.match(parseCount(text).problem, reason, text);
  }
});

test("money is truncated for reading, and exact in forms", () => {
  for (const [micros, text] of [
    [0, "$0"],
    [1, "$0.000001"],
    [800, "$0.0008"],
    [500_000, "$0.50"],
    [999_999, "$0.999999"],
    [1_009_999, "$1"],
    [4_566_109_999, "$4,566.10"],
  ]) {
    assert.equal(dollars(micros), text);
    assert.deepEqual(parseDollars(dollarsInput(micros)), { count: micros });
  }
});

test("dollars take cents, groups and suffixes", () => {
  for (const text of ["1500", "$1,500.00", "1500usd", "1.5kUSD", " 1,500 usd "])
    assert.deepEqual(parseDollars(text), { count: 15e8 }, text);
  for (const text of ["usd", "-5", "0,50", "5m", "1e3", "0.0000001", "99G", "2.000"])
    assert(parseDollars(text).problem, text);
  assert.match(parseCount("5usd").problem, /is money/);
});

test("counts agree with the rates that the clients parse", () => {
  const file = new URL("../../../../clients/tests/rates.json", import.meta.url);
  const { valid, invalid } = JSON.parse(readFileSync(file));
  const parse = (text) => (isDollars(text) ? parseDollars : parseCount)(text);
  const countOf = (rate) => /^(?:\w+=)?(.*?)(?:\/| per |$)/.exec(rate)[1];
  const burstOf = (rate) => /burst=(.*?)(?:,[a-z_]+=|$)/.exec(rate)?.[1];
  for (const [rate, { count, burst }] of Object.entries(valid)) {
    assert.deepEqual(parse(countOf(rate)), { count }, rate);
    if (burst) assert.deepEqual(parse(burstOf(rate)), { count: burst }, rate);
  }
  const withoutDays = invalid.filter((rate) => !rate.includes("starts_on="));
  // These are wrong in their length, which the forms do not parse.
  assert.deepEqual(
    withoutDays.filter((rate) => !parseCount(burstOf(rate) ?? countOf(rate)).problem),
    ["5/1M", "5/1m,000", "90,000"],
  );
});

test("a month begins on its day, or on the last day of a shorter month", () => {
  for (const [day, now, start] of [
    [15, "2026-01-15", "2026-01-15"],
    [15, "2026-01-14", "2025-12-15"],
    [31, "2026-02-27", "2026-01-31"],
    [31, "2026-02-28", "2026-02-28"],
    [31, "2028-03-30", "2028-02-29"],
  ]) {
    assert.deepEqual(periodStart("month", Date.parse(now), "UTC", day), new Date(start), now);
  }
});

test("periods begin at midnight in their time zone", () => {
  for (const [period, zone, now, start] of [
    ["month", "Pacific/Auckland", "2026-01-31T12:00Z", "2026-01-31T11:00Z"],
    ["month", "America/Los_Angeles", "2026-04-01T03:00Z", "2026-03-01T08:00Z"],
    ["week", "UTC", "2026-03-01T23:00Z", "2026-02-23T00:00Z"],
    ["day", "Asia/Kathmandu", "2026-03-01T12:00Z", "2026-02-28T18:15Z"],
    // Daylight saving skipped this midnight.
    ["day", "America/Sao_Paulo", "2018-11-04T12:00Z", "2018-11-04T03:00Z"],
  ]) {
    assert.deepEqual(periodStart(period, Date.parse(now), zone), new Date(start), zone);
  }
});
