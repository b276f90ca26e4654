// Feeds a response body to a meter as it passes by.
import { parseJson } from "../base/json";
import { isJson, isStream, type Observer } from "./bodies";
import type { Meter } from "./meters";
import { Skimmer } from "./skimmer";

/** A longer body, event or line is skimmed. A user's preset may need any field, and gets none. */
const MESSAGE_LENGTH_MAX = 32 * 1024 * 1024;
const DATA = "data:";

/** The JSON body, event or line that is arriving. */
class Message {
  #text = "";
  #skimmer: Skimmer | undefined;

  constructor(private readonly meter: Meter) {}

  append(text: string): void {
    const room = MESSAGE_LENGTH_MAX - this.#text.length;
    if (this.meter.skims && !this.#skimmer && text.length > room) {
      this.#skimmer = new Skimmer();
      this.#skimmer.feed(this.#text);
      this.#text = "";
    }
    if (this.#skimmer) this.#skimmer.feed(text);
    else this.#text += text.slice(0, room);
  }

  end(): void {
    const text = this.#skimmer?.kept ?? this.#text;
    this.#text = "";
    this.#skimmer = undefined;
    const message = text ? parseJson(text) : undefined;
    if (message !== undefined) this.meter.read?.(message);
  }
}

const lineReader = (message: Message) => (text: string) =>
  text.split("\n").forEach((part, at) => {
    if (at > 0) message.end();
    message.append(part);
  });

function eventReader(message: Message) {
  let lineStart = "";
  return (text: string) =>
    text.split("\n").forEach((part, at) => {
      if (at > 0) {
        if (lineStart === "" || lineStart === "\r") message.end();
        lineStart = "";
      }
      const missing = DATA.length - lineStart.length;
      lineStart += part.slice(0, missing);
      if (lineStart === DATA) message.append(part.slice(missing));
    });
}

/**
 * Returns an observer that gives the meter the JSON messages in a body, if it has any.
 * @internal
 */
export function usageReader(headers: Headers, meter: Meter): Observer | undefined {
  if (!meter.read) return undefined;
  const message = new Message(meter);
  let feed = (text: string) => message.append(text);
  if (meter.readsLines) feed = lineReader(message);
  else if (isStream(headers)) feed = eventReader(message);
  else if (!isJson(headers)) return undefined;
  const decoder = new TextDecoder();
  return (chunk) => {
    feed(decoder.decode(chunk, { stream: chunk !== undefined }));
    if (!chunk) message.end();
  };
}
