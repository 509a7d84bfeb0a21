import { createHash } from 'node:crypto';

import { isRecord } from '#contract/json-value.ts';
import { GridError } from '#runtime/errors.ts';

import type { EndpointCall } from './intake.ts';

const MAX_REMEMBERED = 10_000;
/** Bounds the work for an invalid request. */
const MAX_PARTS = 20_000;
const REFUSAL = { role: 'assistant', content: 'I could not take that message.' };

/**
 * Chat clients keep a refused message, and send it again before the user's next one. Such a request looks like one with an attachment and a
 * separate question, which must be refused. Only the earlier refusal tells them apart, so each coordinator remembers its recent ones.
 */
export class RefusedTurns {
  readonly #hashes = new Set<string>();

  /** If the key has had the same error for the beginning of this conversation, that error counts as the model's reply to it. */
  async parse<T>(call: EndpointCall, parse: (call: EndpointCall) => Promise<T>): Promise<T> {
    try {
      return await parse(call);
    } catch (error) {
      const { body, by } = call;
      if (!(error instanceof GridError) || error.code !== 'BAD_REQUEST' || !isRecord(body)) throw error;
      const field = 'messages' in body ? 'messages' : 'input';
      const turns: unknown[] = Array.isArray(body[field]) ? body[field] : [];
      const asked = turns.slice(0, turns.findLastIndex((turn) => isRecord(turn) && turn['role'] === 'user') + 1);
      const ends = endsOf(`${by.keyId} ${error.message}`, asked).take(MAX_PARTS).toArray();
      const end = ends.slice(0, -1).findLast(({ hash }) => this.#hashes.has(hash));
      const parsed = end && (await parse({ ...call, body: { ...body, [field]: withRefusal(turns, end) } }).catch(() => undefined));
      if (parsed !== undefined) return parsed;
      for (const { hash } of ends.slice(-1)) this.#hashes.add(hash);
      for (const oldest of this.#hashes.values().take(Math.max(0, this.#hashes.size - MAX_REMEMBERED))) this.#hashes.delete(oldest);
      throw error;
    }
  }
}

interface End {
  /** Of the conversation up to here. */
  readonly hash: string;
  readonly turn: number;
  /** The number of that message's parts before this place. */
  readonly parts: number;
}

/** Where an earlier request may have ended: also inside a message after a text, because Claude Code joins the user's messages. */
function* endsOf(salt: string, turns: readonly unknown[]): Generator<End> {
  const hash = createHash('sha256').update(salt);
  for (const [turn, message] of turns.entries()) {
    const all = partsOf(message);
    let hasText = false;
    for (const [at, part] of all.entries()) {
      // Clients move `cache_control` to the newest part, and may add a line break to a text that they join.
      const text = isRecord(part) ? (part['text'] ?? { ...part, cache_control: undefined }) : part;
      hash.update(JSON.stringify(typeof text === 'string' ? text.trim() : text));
      hasText ||= typeof text === 'string';
      if (hasText || at === all.length - 1) yield { hash: hash.copy().digest('base64'), turn, parts: at + 1 };
    }
  }
}

function partsOf(message: unknown): unknown[] {
  const content = isRecord(message) && !('images' in message) ? message['content'] : undefined;
  return Array.isArray(content) ? content : [content ?? message];
}

function withRefusal(turns: readonly unknown[], { turn, parts }: End): unknown[] {
  const all = partsOf(turns[turn]);
  if (parts === all.length) return turns.toSpliced(turn + 1, 0, REFUSAL);
  return turns.toSpliced(turn, 1, { role: 'user', content: all.slice(0, parts) }, REFUSAL, { role: 'user', content: all.slice(parts) });
}
