import { randomUUID } from 'node:crypto';

import type { Call, CallOutcomes, PartListener, WatchedState } from '#contract/api/deployments.ts';
import { DEFAULT_ASK_MS, isName, MAX_WAIT_MS, NAME_RULE } from '#contract/deployments/limits.ts';
import { Refusal } from '#runtime/actor/errors.ts';
import type { Protocol } from '#runtime/actor/protocol.ts';
import { GridError } from '#runtime/errors.ts';

import type { EntityName, StreamedCall } from '../client/api/deployments.ts';
import { encodePayload } from './call-payload.ts';
import { CallQueue, type QueuedCall, type Timers } from './call-queue.ts';
import type { EntityCallOptions, EntityCalls, EntityStreamOptions, RemoteRef, WatchOptions } from './deployments.ts';
import { PartStream } from './part-stream.ts';
import { watchState } from './watch-state.ts';

/** The longest time for which a call that has timed out waits for the cause. */
const EXPLAIN_MS = 1_000;

/** The requests to one deployment: on a grid, or in a test. */
export interface CallTransport {
  readonly timers: Timers;
  /** Payloads and replies must be JSON, as over plain HTTP. */
  readonly asJson?: boolean;
  /** Why no machine runs the deployment's worker, if that is so. */
  whyWaiting?(): Promise<string | undefined>;
  send(entity: EntityName, calls: readonly Call[], timeoutMs: number, signal: AbortSignal): Promise<CallOutcomes>;
  stream(entity: EntityName, call: StreamedCall, listener: PartListener, signal: AbortSignal): Promise<CallOutcomes>;
  /** Passes on the entity's states, except a first one of the version `known`. It ends only by rejecting. */
  watch(entity: EntityName, known: string | undefined, onState: (state: WatchedState) => void, signal: AbortSignal): Promise<never>;
}

function checkNames(names: Readonly<Record<string, string>>): void {
  for (const [path, name] of Object.entries(names))
    if (!isName(name)) throw new GridError('BAD_REQUEST', `expected ${NAME_RULE}`, { path });
}

function checkedCall(
  { asJson = false }: CallTransport,
  { kind, id }: EntityName,
  message: string,
  payload: unknown,
  options: EntityCallOptions,
): QueuedCall & { key: string } {
  const { timeoutMs = DEFAULT_ASK_MS, idempotencyKey: key = randomUUID(), force } = options;
  checkNames({ kind, id, message, idempotencyKey: key });
  if (!(timeoutMs > 0)) throw new GridError('BAD_REQUEST', 'expected a number above 0', { path: 'timeoutMs' });
  return { message, encoded: encodePayload(payload, asJson), key, force, timeoutMs };
}

function causeOfWait(transport: CallTransport): Promise<string | undefined> {
  return new Promise((resolve) => {
    const timer = transport.timers.after(EXPLAIN_MS, () => resolve(undefined));
    void Promise.resolve(transport.whyWaiting?.())
      .then(resolve, () => resolve(undefined))
      .finally(() => timer.cancel());
  });
}

export function entityCalls(transport: CallTransport): EntityCalls {
  const queues = new Map<string, CallQueue>();
  /** Calls that time out together share one request. */
  let explaining: Promise<string | undefined> | undefined;

  async function explained(error: unknown): Promise<never> {
    if (!Refusal.is(error) || error.code !== 'ASK_TIMEOUT' || error.cause !== undefined) throw error;
    explaining ??= causeOfWait(transport);
    const why = await explaining;
    explaining = undefined;
    throw why === undefined ? error : new Refusal(error.code, `${error.message}: ${why}`, { ...(error.fix && { fix: error.fix }) });
  }

  function enqueue(entity: EntityName, queued: QueuedCall): Promise<unknown> {
    const name = `${entity.kind}\0${entity.id}`;
    let queue = queues.get(name);
    if (queue === undefined) {
      queue = new CallQueue(
        `${entity.kind}/${entity.id}`,
        (calls, waitMs, signal) => transport.send(entity, calls, waitMs, signal),
        transport.timers,
        () => void queues.delete(name),
      );
      queues.set(name, queue);
    }
    return queue.add(queued).catch(explained);
  }

  const call: EntityCalls['call'] = async (kind, id, message, payload, options = {}) =>
    enqueue({ kind, id }, checkedCall(transport, { kind, id }, message, payload, options));

  const stream: EntityCalls['stream'] = (kind, id, message, payload, options = {}) =>
    new PartStream(`${kind}/${id}`, options.onRestart, async (listener) => {
      const checked = checkedCall(transport, { kind, id }, message, payload, options);
      const timeoutMs = Math.min(Math.ceil(checked.timeoutMs), MAX_WAIT_MS);
      const ended = new AbortController();
      const sendAlone = () =>
        transport.stream({ kind, id }, { ...checked, timeoutMs, position: listener.position }, listener, ended.signal);
      return enqueue({ kind, id }, { ...checked, sendAlone }).finally(() => ended.abort());
    });

  function watch(kind: string, id: string, { signal }: WatchOptions = {}): AsyncGenerator<never, void> {
    checkNames({ kind, id });
    return watchState((...args) => transport.watch({ kind, id }, ...args), transport.timers, signal) as AsyncGenerator<never, void>;
  }

  return {
    call,
    stream,
    watch,
    get<P extends Protocol>({ name: kind, kinds }: P, id: string) {
      const stubOf = (message: string) =>
        Object.assign((payload: unknown, options?: EntityCallOptions) => call(kind, id, message, payload, options), {
          stream: (payload: unknown, options?: EntityStreamOptions) => stream(kind, id, message, payload, options),
        });
      const stubs = Object.fromEntries(kinds.map((message) => [message, stubOf(message)]));
      return { watch: (options?: WatchOptions) => watch(kind, id, options), ...stubs } as unknown as RemoteRef<P>;
    },
  };
}
