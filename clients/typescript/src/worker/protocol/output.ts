// An attempt's output: its handler's log, and then why it ended. Offsets count bytes of UTF-8.
import type { SharedLog } from "../handlers/shared-log";

const CUT_NOTICE = "[earlier output was cut]\n";
const NO_BYTES = Buffer.alloc(0);

const isContinuation = (byte: number | undefined) => byte !== undefined && (byte & 0xc0) === 0x80;

export class Output {
  readonly #log: SharedLog | undefined;
  /** Set once the attempt has ended. */
  #logEnd: number | undefined;
  /** The lines after the log. */
  #trailer = NO_BYTES;

  constructor(log?: SharedLog) {
    this.#log = log;
  }

  /** Ends the log, and appends `cause` as further lines. */
  finish(cause: string | undefined): void {
    this.#log?.close();
    this.#logEnd = this.#currentLogEnd();
    if (cause) this.#trailer = Buffer.concat([this.#trailer, Buffer.from(`${cause}\n`)]);
  }

  /** About how many bytes are kept from `offset` on. */
  bytesFrom(offset: number): number {
    const end = this.#currentLogEnd() + this.#trailer.length;
    return Math.max(0, end - Math.max(offset, this.#log?.start ?? 0));
  }

  /** The newest whole characters from `from` on, and the offset at which they begin. */
  read(from: number, bytesMax: number): { offset: number; text: string } {
    const logEnd = this.#currentLogEnd();
    const end = logEnd + this.#trailer.length;
    const first = Math.min(Math.max(from, end - bytesMax), end);
    const logged = this.#log?.read(first, logEnd).bytes ?? NO_BYTES;
    const bytes = Buffer.concat([logged, this.#trailer.subarray(Math.max(0, first - logEnd))]);
    let skipped = 0;
    while (isContinuation(bytes[skipped])) skipped++;
    return { offset: end - bytes.length + skipped, text: bytes.toString("utf8", skipped) };
  }

  /** The end of a finished output, without its last newline. */
  description(bytesMax: number): string {
    const whole = this.read(0, bytesMax + 1);
    if (whole.offset === 0) return whole.text.slice(0, -1);
    return CUT_NOTICE + this.read(0, bytesMax + 1 - CUT_NOTICE.length).text.slice(0, -1);
  }

  #currentLogEnd(): number {
    return this.#logEnd ?? this.#log?.end ?? 0;
  }
}
