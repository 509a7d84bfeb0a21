import { evictOldest } from '#runtime/evict-oldest.ts';

const REQUEST_LINE = /^([A-Z]+ [^ ?]{1,500})\S* HTTP\/1\.[01]\r\n/;
const MAX_HEAD_BYTES = 16_384;
const MAX_REMEMBERED_REQUESTS = 4_096;
/** The first bytes of a WebSocket's close, ping and pong. */
const CONTROL_FRAMES: ReadonlySet<number | undefined> = new Set([0x88, 0x89, 0x8a]);

/**
 * Tells the input of a session's user from what an open browser tab sends by itself (decision 0105). Such a tab repeats earlier requests,
 * and answers the pings of its WebSockets. Everything else is input.
 */
export class UserInput {
  /** Grows with each input. */
  count = 0;
  readonly #protocols = new WeakMap<object, 'http' | 'websocket'>();
  readonly #requests = new Set<string>();

  received(connection: object, data: Uint8Array): void {
    if (this.#isInput(connection, data)) this.count += 1;
  }

  #isInput(connection: object, data: Uint8Array): boolean {
    const protocol = this.#protocols.get(connection);
    if (protocol === 'websocket') return !CONTROL_FRAMES.has(data[0]);
    const head = Buffer.from(data.buffer, data.byteOffset, data.length).toString('latin1', 0, MAX_HEAD_BYTES);
    const [, target] = REQUEST_LINE.exec(head) ?? [];
    // These bytes are another protocol, or else the body of a request.
    if (target === undefined) return protocol === undefined;
    this.#protocols.set(connection, /^upgrade: *websocket/im.test(head) ? 'websocket' : 'http');
    if (!/^user-agent: *Mozilla/im.test(head) || /^sec-fetch-user:/im.test(head)) return true;
    // The query is left out, because polls put the time there.
    const request = JSON.stringify([target, /^content-length: *(\d{1,20})/im.exec(head)?.[1]]);
    const isNew = !this.#requests.delete(request);
    evictOldest(this.#requests.add(request), MAX_REMEMBERED_REQUESTS);
    return isNew;
  }
}
