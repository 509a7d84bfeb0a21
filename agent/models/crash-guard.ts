import { ServedError } from '#agent/inference/http-engine/http-client.ts';
import { type PingedServer, tolerateSilence } from '#agent/inference/http-engine/long-silence.ts';
import type { Completion, ServedBackend } from '#agent/inference/http-engine/served-engine.ts';
import type { WatchedWork } from '#agent/inference/http-engine/stall-watch.ts';
import { Turns } from '#agent/inference/http-engine/turns.ts';
import { evictOldest } from '#runtime/evict-oldest.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';

const MAX_RECORDS = 1_024;
/** The cause of a hang is among the first requests that get no answer. */
const MAX_UNANSWERED = 16;
/** The cause may be a passing state of the machine, so a request gets another chance after this time. */
const REMEMBERED_MS = 3_600_000;
/** More requests than a replica ever has. */
const ALL = 2 ** 20;
const FATAL = 'it has stopped the model’s server more than once, and is not sent again for an hour; change the request';

type Verdict = 'crashed' | 'hung' | 'interrupted' | 'isolated' | 'fatal';

/** What a machine remembers about requests, by a hash of each, from one replica to the next. */
export type CrashRecords = Map<string, { readonly verdict: Verdict; readonly until: number }>;

interface CrashGuardArgs extends Pick<PingedServer, 'host' | 'ping'> {
  /** Identifies the server's definition. */
  readonly server: string;
  readonly records: CrashRecords;
  /** Called after a request has failed. It calls `serverFailed` if the server is gone. */
  readonly checkServer: () => Promise<void>;
}

/**
 * Finds the request that stops a server, so that it fails alone.
 *
 *   unknown ──the server stops before its first output──▶ suspect: its next try runs alone until its first output
 *   unknown ──the server stops during its reply, among other requests──▶ interrupted: its next try is an ordinary one
 *   interrupted or suspect ──that happens again──▶ isolated: a suspect whose next try runs alone to its end
 *   suspect ──it succeeds──▶ unknown
 *   suspect ──the server stops again while it runs alone──▶ fatal: it is refused
 *
 * The suspects of a hang include the requests that were cancelled since the last output. Their next try lets others pass once the
 * server has answered a probe.
 */
export class CrashGuard {
  readonly #args: CrashGuardArgs;
  readonly #turns = new Turns(ALL);
  readonly #running = new Set<(error: Error) => void>();
  /** The keys of the requests that were cancelled without output since the server's last output, and whether each was a suspect. */
  readonly #unanswered = new Map<string, boolean>();
  #failure: { readonly reason: string; readonly requests: number; readonly verdict: Verdict } | undefined;

  constructor(args: CrashGuardArgs) {
    this.#args = args;
  }

  /** Ends all requests within the current turn of the event loop. */
  serverFailed(reason: string, verdict: 'crashed' | 'hung' = 'crashed'): void {
    this.#failure ??= { reason, requests: this.#running.size, verdict };
    if (verdict === 'hung')
      for (const [at, [key, wasSuspect]] of [...this.#unanswered].entries()) this.#record(key, wasSuspect && at === 0 ? 'fatal' : verdict);
    this.#unanswered.clear();
    for (const end of this.#running) end(new ServedError('HOST_LOST', reason));
  }

  guard({ complete, compute }: Pick<ServedBackend, 'complete' | 'compute'>): Pick<ServedBackend, 'complete' | 'compute'> {
    return {
      complete: (completion) => {
        const { tenant, request } = completion;
        // A client's next try gets another seed.
        const asked = [tenant, { ...request, sampling: { ...request.sampling, seed: 0 } }];
        return this.#run(asked, completion, (onOutput, onCleared) => {
          const take = (): Promise<void> => {
            onOutput();
            return completion.take();
          };
          return complete({ ...completion, take, onCleared });
        });
      },
      compute: (work) => this.#run(work.task, work, (_onOutput, onCleared) => compute({ ...work, onCleared })),
    };
  }

  async #run<T>(
    asked: unknown,
    work: Pick<Completion, 'signal' | 'onProgress' | 'followsHang'>,
    send: (onOutput: () => void, onCleared: WatchedWork['onCleared']) => Promise<T>,
  ): Promise<T> {
    const { server, host, ping, records, checkServer } = this.#args;
    const { clock } = host;
    const { signal } = work;
    const keyOf = (): string => sha256Hex(Buffer.from(JSON.stringify([server, asked])));
    const known = records.size === 0 ? undefined : records.get(keyOf());
    const verdict = known !== undefined && known.until > clock.now() ? known.verdict : work.followsHang && 'hung';
    if (verdict === 'fatal') throw new ServedError('PROMPT', FATAL);
    const isSuspect = verdict !== undefined && verdict !== 'interrupted';
    // The requests ahead have their own deadlines, so this wait has none.
    using turn = await tolerateSilence({ host, ping, queueMovedAt: () => clock.now() }, work, () =>
      this.#turns.take(isSuspect ? ALL : 1, signal),
    );
    let hasOutput = false;
    const onOutput = (): void => {
      hasOutput = true;
      this.#unanswered.clear();
      if (verdict !== 'isolated') turn.reduceTo(1);
    };
    let isAlone = isSuspect;
    const onCleared = (): void => {
      isAlone = false;
      this.#unanswered.clear();
      turn.reduceTo(1);
    };
    // The request has not reached this server, so it has lost no engine.
    if (this.#hasFailed) throw new ServedError('NOT_READY', 'its server has stopped');
    const { promise, reject } = Promise.withResolvers<never>();
    this.#running.add(reject);
    try {
      const result = await Promise.race([send(onOutput, verdict === 'hung' ? onCleared : undefined), promise]);
      if (!signal.aborted) this.#unanswered.clear();
      if (known !== undefined && !signal.aborted) records.delete(keyOf());
      return result;
    } catch (error) {
      if (error instanceof ServedError && error.code === 'UPSTREAM' && !signal.aborted)
        await Promise.race([checkServer(), promise.catch(() => {})]);
      if (!hasOutput && signal.aborted && this.#unanswered.size < MAX_UNANSWERED) this.#unanswered.set(keyOf(), isAlone);
      if (this.#failure === undefined) throw error;
      const { reason, requests } = this.#failure;
      // Of many replies that were under way, none is likely to be the cause, and their next tries should not have to take turns.
      const isAmongOthers = hasOutput && requests > 1;
      const isFatal = !isAmongOthers && (isAlone || (isSuspect && requests === 1));
      const asSuspect = hasOutput && verdict !== undefined ? 'isolated' : isAmongOthers ? 'interrupted' : this.#failure.verdict;
      this.#record(keyOf(), isFatal ? 'fatal' : asSuspect);
      throw isFatal ? new ServedError('PROMPT', FATAL) : new ServedError('HOST_LOST', reason);
    } finally {
      this.#running.delete(reject);
    }
  }

  #record(key: string, verdict: Verdict): void {
    const { host, records } = this.#args;
    records.set(key, { verdict, until: host.clock.now() + REMEMBERED_MS });
    evictOldest(records, MAX_RECORDS);
  }

  get #hasFailed(): boolean {
    return this.#failure !== undefined;
  }
}
