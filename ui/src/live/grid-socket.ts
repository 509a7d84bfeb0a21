import { io } from 'socket.io-client';
import { z } from 'zod';

import type { ProblemJson } from '#contract/api/live.ts';
import { LEVEL } from '#contract/level.ts';

import { RETRY_MS, asProblem, GridProblem, unsupportedFormat, UNREACHABLE } from './problem.ts';
import { createSource, type Source } from './source.ts';
import type { Timing } from './timing.ts';

/**
 * The connection to the grid's live feed.
 *
 * - `connecting`: until the first handshake succeeds, and for good once the coordinator has another level than this page.
 * - `connected`: with the round-trip time of the last request.
 * - `lost`: the network or the coordinator is down, and socket.io reconnects.
 * - `forbidden`: the key is valid, but its role may not use the feed. Its pages use only HTTP.
 * - `refused`: the coordinator rejected the key, which is final. If it could not check the key, the handshake is retried instead.
 */
export type Connection =
  | { readonly phase: 'connecting'; readonly problem: ProblemJson | null }
  | { readonly phase: 'connected'; readonly lagMs: number | null }
  /** `since`: the time of the last message. The loss may be detected much later, for example after the machine slept. */
  | { readonly phase: 'lost'; readonly since: number }
  | { readonly phase: 'forbidden' }
  | { readonly phase: 'refused'; readonly problem: ProblemJson };

export interface GridSocket {
  readonly connection: Source<Connection>;
  /** The acknowledged value, not yet checked against its schema. Rejects with GridProblem, also on a timeout. */
  request(event: string, payload?: unknown): Promise<unknown>;
  on(event: string, receive: (payload: unknown) => void): () => void;
  close(): void;
}

export interface GridSocketOptions {
  readonly url: string;
  readonly key: string;
  readonly timing: Timing;
  /** How often the round trip is measured; 0 for never. */
  readonly probeEveryMs?: number;
  readonly answerWithinMs?: number;
}

const NO_JOB = '00000000-0000-0000-0000-000000000000';
const AnswerShape = z.union([
  z.object({ ok: z.literal(true), value: z.unknown() }),
  z.object({ ok: z.literal(false), error: z.unknown() }),
]);

/** A GridSocket over socket.io. The caller closes it. */
export function connectGrid({ url, key, timing, probeEveryMs = 5_000, answerWithinMs = 15_000 }: GridSocketOptions): GridSocket {
  const connection = createSource<Connection>({ phase: 'connecting', problem: null });
  const socket = io(url, {
    auth: { key, level: LEVEL, deviceEvents: false },
    transports: ['websocket', 'polling'],
    reconnectionDelay: 500,
    reconnectionDelayMax: 5_000,
  });
  let lastMessageAt = timing.now();
  let cancelProbe = (): void => {};
  let cancelRetry = (): void => {};

  async function request(event: string, payload?: unknown): Promise<unknown> {
    const sentAt = timing.now();
    let raw: unknown;
    try {
      const waiting = socket.timeout(answerWithinMs);
      raw = payload === undefined ? await waiting.emitWithAck(event) : await waiting.emitWithAck(event, payload);
    } catch {
      throw new GridProblem(UNREACHABLE);
    }
    lastMessageAt = timing.now();
    if (connection.get().phase === 'connected') connection.set({ phase: 'connected', lagMs: Math.max(0, lastMessageAt - sentAt) });
    const answer = AnswerShape.safeParse(raw);
    if (!answer.success) throw new GridProblem(unsupportedFormat(`The grid answered \`${event}\``));
    if (!answer.data.ok)
      throw new GridProblem(asProblem(answer.data.error, { code: 'INTERNAL', message: `The grid refused \`${event}\` without a reason.` }));
    return answer.data.value;
  }

  /** The contract has no ping; unwatching a job that does not exist is its cheapest acknowledged request. */
  function probe(): void {
    if (probeEveryMs === 0) return;
    cancelProbe();
    cancelProbe = timing.after(probeEveryMs, () => {
      if (!socket.connected) return;
      void request('unwatch', { job: NO_JOB })
        .catch((error: unknown) => {
          // A router may drop a connection silently. Closing it makes socket.io reconnect.
          if (socket.connected && error instanceof GridProblem && error.problem === UNREACHABLE) socket.io.engine.close();
        })
        .finally(probe);
    });
  }

  socket.onAny(() => {
    lastMessageAt = timing.now();
  });
  socket.on('connect', () => {
    lastMessageAt = timing.now();
    connection.set({ phase: 'connected', lagMs: null });
    probe();
  });
  socket.on('disconnect', (reason) => {
    cancelProbe();
    connection.set({ phase: 'lost', since: lastMessageAt });
    // socket.io does not reconnect after the server closed the session (a restart, a revoked key).
    if (reason === 'io server disconnect') socket.connect();
  });
  socket.on('connect_error', (error) => {
    const problem = asProblem('data' in error ? error.data : undefined, UNREACHABLE);
    if (problem.code === 'FORBIDDEN') return connection.set({ phase: 'forbidden' });
    if (problem.code === 'UNAUTHENTICATED') return connection.set({ phase: 'refused', problem });
    if (problem.code === 'CLIENT_OUTDATED') return connection.set({ phase: 'connecting', problem });
    // socket.io stays `active` and retries after a network failure, but not after a refusal.
    if (!socket.active) cancelRetry = timing.after(RETRY_MS, () => socket.connect());
    // This comes last, because a subscriber may close the connection.
    if (connection.get().phase === 'connecting') connection.set({ phase: 'connecting', problem });
  });

  return {
    connection,
    request,
    on(event, receive) {
      socket.on(event, receive);
      return () => socket.off(event, receive);
    },
    close() {
      cancelProbe();
      cancelRetry();
      socket.close();
    },
  };
}
