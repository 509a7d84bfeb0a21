import type { Cancellable, Host } from '#runtime/actor/host.ts';

import { BadChatRequest } from '../errors.ts';
import type { ConversationItem } from './conversation-items.ts';

/** The memory limit for all stored responses together. */
const MAX_BYTES = 256 * 1024 ** 2;

/** An exchange of a conversation. It is kept as long as any later response in that conversation. */
export interface KeptExchange {
  /** The exchange that it followed. */
  readonly previous: KeptExchange | null;
  /** The exchange's input and output items. */
  readonly items: readonly ConversationItem[];
}

/** A response that later requests may continue. */
export interface KeptResponse {
  readonly id: string;
  /** The key that may read it. */
  readonly keyId: string;
  readonly exchange: KeptExchange;
  /** The response as it was returned. */
  readonly response: object;
}

/** What a request may refer to. */
export interface Referable {
  /** Whether the request's own response can be stored. */
  readonly isKept: boolean;
  /** The conversation up to and including this response. @throws BadChatRequest */
  upTo(id: string): { readonly previous: KeptExchange; readonly items: readonly ConversationItem[] };
  /** @param param where the request refers to it. @throws BadChatRequest */
  item(id: string, param: string): ConversationItem;
}

/**
 * Responses that clients refer to by id instead of sending them again. They are kept for a limited time, only in this coordinator's memory
 * and never on disk. When they exceed the memory limit, the oldest are evicted first.
 */
export class KeptResponses {
  readonly #host: Pick<Host, 'clock' | 'scheduler'>;
  readonly #keepMs: number;
  /** The oldest first. */
  readonly #kept = new Map<string, { readonly response: KeptResponse; readonly until: number; readonly bytes: number }>();
  /** By key id and item id, because clients may choose item ids. `holders` is a reference count. */
  readonly #items = new Map<string, { readonly item: ConversationItem; readonly holders: number }>();
  /** The exchanges of all stored responses. `holders` counts the responses and exchanges that refer directly to each. */
  readonly #exchanges = new Map<KeptExchange, { readonly bytes: number; holders: number }>();
  #bytes = 0;
  /** A lookup never returns an expired entry. This timer removes entries that are never looked up, at most one period late. */
  #sweepTimer: Cancellable | null = null;

  /** @param keepMs 0: none is kept */
  constructor(host: Pick<Host, 'clock' | 'scheduler'>, keepMs: number) {
    this.#host = host;
    this.#keepMs = keepMs;
  }

  keep(response: KeptResponse): void {
    if (this.#keepMs === 0) return;
    const { id, keyId, exchange } = response;
    const bytes = sizeOf(response.response);
    this.#kept.set(id, { response, until: this.#host.clock.now() + this.#keepMs, bytes });
    this.#bytes += bytes;
    this.#retain(exchange);
    for (const item of exchange.items) {
      const itemKey = itemKeyOf(keyId, item);
      this.#items.set(itemKey, { item, holders: (this.#items.get(itemKey)?.holders ?? 0) + 1 });
    }
    this.#sweep();
  }

  /** Null if the response is unknown, or belongs to another key. */
  find(id: string, keyId: string): KeptResponse | null {
    this.#sweep();
    const response = this.#kept.get(id)?.response;
    return response?.keyId === keyId ? response : null;
  }

  /** Returns whether the response existed. */
  forget(id: string, keyId: string): boolean {
    if (this.find(id, keyId) === null) return false;
    this.#drop(id);
    return true;
  }

  /** The stored responses that this key may refer to. */
  of(keyId: string): Referable {
    return {
      isKept: this.#keepMs > 0,
      upTo: (id) => {
        const previous = this.find(id, keyId);
        if (previous === null) throw noResponse(this.#keepMs, id);
        const exchanges: KeptExchange[] = [];
        for (let exchange: KeptExchange | null = previous.exchange; exchange !== null; exchange = exchange.previous)
          exchanges.push(exchange);
        return { previous: previous.exchange, items: exchanges.reverse().flatMap(({ items }) => items) };
      },
      item: (id, param) => {
        this.#sweep();
        const known = this.#items.get(itemKeyOf(keyId, { id }));
        if (known !== undefined) return known.item;
        throw noItem(this.#keepMs, id, param);
      },
    };
  }

  #sweep(): void {
    const now = this.#host.clock.now();
    for (const [id, { until }] of this.#kept) {
      if (until > now && this.#bytes <= MAX_BYTES) break;
      this.#drop(id);
    }
    if (this.#kept.size === 0) return;
    this.#sweepTimer ??= this.#host.scheduler.after(this.#keepMs, () => {
      this.#sweepTimer = null;
      this.#sweep();
    });
  }

  close(): void {
    this.#sweepTimer?.cancel();
    this.#kept.clear();
  }

  #drop(id: string): void {
    const kept = this.#kept.get(id);
    if (kept === undefined) return;
    this.#kept.delete(id);
    this.#bytes -= kept.bytes;
    const { keyId, exchange } = kept.response;
    this.#release(exchange);
    for (const item of exchange.items) {
      const itemKey = itemKeyOf(keyId, item);
      const known = this.#items.get(itemKey);
      if (known !== undefined && known.holders > 1) this.#items.set(itemKey, { ...known, holders: known.holders - 1 });
      else this.#items.delete(itemKey);
    }
  }

  #retain(last: KeptExchange): void {
    for (let exchange: KeptExchange | null = last; exchange !== null; exchange = exchange.previous) {
      const held = this.#exchanges.get(exchange);
      if (held !== undefined) {
        held.holders += 1;
        return;
      }
      const bytes = sizeOf(exchange.items);
      this.#exchanges.set(exchange, { bytes, holders: 1 });
      this.#bytes += bytes;
    }
  }

  #release(last: KeptExchange): void {
    for (let exchange: KeptExchange | null = last; exchange !== null; exchange = exchange.previous) {
      const held = this.#exchanges.get(exchange);
      if (held === undefined) return;
      held.holders -= 1;
      if (held.holders > 0) return;
      this.#exchanges.delete(exchange);
      this.#bytes -= held.bytes;
    }
  }
}

const sizeOf = (value: object): number => JSON.stringify(value).length;
/** Items without an id share the empty id, which cannot be requested. */
const itemKeyOf = (keyId: string, { id }: Pick<ConversationItem, 'id'>): string => `${keyId} ${id ?? ''}`;

function notFound(keepMs: number, code: string, param: string, message: string): BadChatRequest {
  const why =
    keepMs > 0
      ? `Responses are kept for ${keepMs / 60_000} minutes, by the coordinator that created them: send the whole conversation.`
      : "This grid does not store responses: send the whole conversation. Many clients do so with 'store: false'.";
  return new BadChatRequest(code, param, `${message} ${why}`);
}

function noResponse(keepMs: number, id: string): BadChatRequest {
  return notFound(keepMs, 'previous_response_not_found', 'previous_response_id', `Previous response with id '${id}' not found.`);
}

function noItem(keepMs: number, id: string, param: string): BadChatRequest {
  return notFound(keepMs, 'item_not_found', param, `Item with id '${id}' not found.`);
}

/** For a coordinator that stores no responses. */
export const NOTHING_KEPT: Referable = {
  isKept: false,
  upTo(id) {
    throw noResponse(0, id);
  },
  item(id, param) {
    throw noItem(0, id, param);
  },
};
