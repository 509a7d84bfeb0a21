import type { AttemptSpec } from '#contract/agent/agent-link.ts';
import { type Body, MIB, type SignedRequest } from '#contract/primitives.ts';

import { sharedResult } from '../bulk/paced.ts';
import { storedBytes, type Transfer } from './transfer.ts';

/** Small inputs are ranges of a pack. The first attempt that needs its range also requests those of the job's attempts that follow it. */

/** The bytes wait in memory until their attempts take them. */
const MAX_REQUEST_BYTES = MIB;
/** Skipping this many bytes, which belong to shards of other machines, costs less than another request. */
const MAX_GAP_BYTES = 16 * 1024;

interface PackedInput {
  readonly body: Body;
  readonly start: number;
}

/** The bytes of each requested input, or null once its attempt has taken them. An entry ends with the attempt's command. */
const requested = new WeakMap<Body, Promise<Uint8Array | null> | null>();

/** The inputs that only this attempt needs. */
export function ownInputs({ input, process }: AttemptSpec): Body[] {
  return input.concat(process?.file?.body ?? process?.fileSet ?? []);
}

/** Where the body starts in its pack. Undefined for a whole object. */
export function offsetInPack({ get }: Body): number | undefined {
  const first = /^bytes=(\d+)-/.exec(get?.headers['range'] ?? '')?.[1];
  return first === undefined ? undefined : Number(first);
}

/** The unchecked bytes of a body that begins at `start` in its pack. */
export async function* packedBytes(body: Body, get: SignedRequest, start: number, transfer: Transfer): AsyncGenerator<Uint8Array> {
  const pending = requested.get(body);
  requested.set(body, null);
  const shared = pending && (await awaitRequest(pending, transfer));
  if (shared) return yield shared;
  const followers = followersOf(body, start, transfer);
  const last = followers.at(-1) ?? { body, start };
  const end = last.start + last.body.size;
  const what = `object ${body.sha256}`;
  if (followers.length === 0) return yield* storedBytes(get, { start, end }, what, transfer);
  // The request may outlast this attempt, whose own timers end with it.
  const timers = transfer.pace?.bulk.host.scheduler ?? transfer;
  const pieces = storedBytes(get, { start, end }, what, { ...transfer, after: (ms, run) => timers.after(ms, run) });
  const own = { body, start, ...Promise.withResolvers<Uint8Array>() };
  const others = followers.map((follower) => ({ ...follower, ...Promise.withResolvers<Uint8Array>() }));
  for (const other of others)
    requested.set(
      other.body,
      other.promise.catch(() => null),
    );
  const parts = [own, ...others];
  handOut(pieces, parts, start, end).catch((error: unknown) => parts.forEach(({ reject }) => reject(error)));
  yield await own.promise;
}

/** Gives each input its bytes as soon as they have arrived, or what there is if the range ends early. */
async function handOut(
  pieces: AsyncIterable<Uint8Array>,
  parts: (PackedInput & PromiseWithResolvers<Uint8Array>)[],
  first: number,
  end: number,
): Promise<void> {
  const range = Buffer.allocUnsafe(end - first);
  let filled = 0;
  function handOutUpTo(position: number): void {
    for (let [part] = parts; part !== undefined && part.start + part.body.size <= position; [part] = parts) {
      part.resolve(range.subarray(part.start - first, filled).subarray(0, part.body.size));
      parts.shift();
    }
  }
  for await (const piece of pieces) {
    range.set(piece, filled);
    handOutUpTo(first + (filled += piece.length));
  }
  handOutUpTo(end);
}

/** Null if the request has failed, or its attempt was stopped. */
async function awaitRequest(bytes: Promise<Uint8Array | null>, { pace, signal }: Transfer): Promise<Uint8Array | null> {
  // The coordinator must learn that this attempt waits too, if the request waits for the machine's user.
  using _operation = pace?.bulk.begin(pace, 'download');
  return await sharedResult(bytes, signal);
}

function followersOf(first: Body, start: number, { otherInputs }: Transfer): PackedInput[] {
  const inPack = (otherInputs?.() ?? []).filter((body) => !requested.has(body) && body.get?.url === first.get?.url);
  const later = inPack.map((body) => ({ body, start: offsetInPack(body) ?? 0 })).filter((each) => each.start >= start + first.size);
  const followers = [];
  let end = start + first.size;
  for (const next of later.sort((a, b) => a.start - b.start)) {
    if (next.start < end || next.start > end + MAX_GAP_BYTES || next.start + next.body.size > start + MAX_REQUEST_BYTES) break;
    followers.push(next);
    end = next.start + next.body.size;
  }
  return followers;
}
