import { devNull } from 'node:os';

import { createProxy, type Handler } from '#agent/network/proxy.ts';
import type { CommandEnd, Observed, SandboxProxy, WorkerChannel } from '#agent/sandbox/process-tree.ts';
import { type FailurePlace, placeFields } from '#contract/jobs/failure-words.ts';
import type { ShardFailure } from '#contract/jobs/failure.ts';
import type { FromWorker } from '#contract/jobs/worker.ts';
import { MIB } from '#contract/primitives.ts';
import type { Cancellable } from '#runtime/actor/host.ts';

import type { UncheckedResult } from '../complete-output.ts';
import type { DriverHost, KeptWorker, LeasedCalls, PreparedAttempt } from '../driver.ts';
import { commandOf } from './command.ts';
import { environmentOf } from './environment.ts';
import { exitFailure, failureFor, reportFailure, startFailure } from './failure-reasons.ts';
import { isOomVictim, OOM_REASON } from './oom-kills.ts';
import type { BorrowedSandbox, SandboxNeeds, SandboxPool } from './sandbox-pool.ts';
import { createScratchMeter } from './scratch-meter.ts';
import { type LimitWatch, watchLimits } from './watch-limits.ts';
import { deliverRecord } from './watch-record.ts';
import { FrameDecoder, type FramePart, WorkerProtocolError } from './worker-frames.ts';
import { type WorkerReply, type WorkerCause, WorkerShard } from './worker-shard.ts';

/**
 * A command that serves the shards of its job one at a time (docs/reference/workers.md).
 *
 *   starting ──ready──▶ idle ──request──▶ busy ──result or error──▶ idle
 *   any state ──its exit, an exceeded limit, a broken protocol, a stopped attempt, or `close`──▶ ended
 */

/** A worker that is idle for this long is suspended, because no time limit or quota covers what its threads do between shards. */
const SUSPEND_AFTER_MS = 2_000;

type State = 'starting' | 'idle' | 'busy' | 'ended';

const EXPECTED_MESSAGES: Readonly<Record<State, readonly FromWorker['type'][]>> = {
  starting: ['ready', 'error'],
  idle: [],
  busy: ['mark', 'result', 'error'],
  ended: [],
};

/** Runs the attempt in the worker that an earlier attempt left in `seat`, or else in a new one. @throws for a fault of the machine */
export async function runInWorker(host: DriverHost, pool: SandboxPool, needs: SandboxNeeds): Promise<UncheckedResult> {
  const { request, gpus } = needs;
  const { process } = request;
  if (process?.worker === undefined) throw new TypeError('the attempt has no worker');
  const { seat, keepFiles } = process.worker;
  // These settings may change while a job runs: a secret is replaced, or a link to a shared folder.
  const key = JSON.stringify([
    process.env,
    process.sharedFolders,
    gpus?.devices,
    process.record !== undefined,
    process.exactCores,
    request.filesVersion,
  ]);
  if (seat.worker instanceof PersistentWorker && seat.worker.isIdle && seat.worker.key === key) return seat.worker.serve(request);
  await seat.worker?.close();
  const layers = process.layers.filter(({ isOwn }) => !isOwn);
  const borrowed = await pool.acquire({ ...needs, request: { ...request, process: { ...process, layers } } }, false);
  const worker = new PersistentWorker(host, borrowed, needs, key);
  seat.worker = worker;
  keepFiles?.(worker.closed);
  return worker.serve(request);
}

class PersistentWorker implements KeptWorker {
  readonly key: string;
  readonly closed: Promise<void>;
  readonly #host: DriverHost;
  readonly #sandbox: BorrowedSandbox;
  readonly #needs: Omit<SandboxNeeds, 'request'>;
  readonly #ready = Promise.withResolvers<void>();
  /** Resolves when no process is left, and all messages are read. */
  readonly #ended = Promise.withResolvers<CommandEnd>();
  readonly #observed: Observed[] = [];
  #state: State = 'starting';
  /** The current shard, or the last one. */
  #shard: WorkerShard | undefined;
  /** Resolves when the current shard no longer needs the sandbox. */
  #serving: Promise<unknown> = Promise.resolve();
  #watch: LimitWatch | undefined;
  #suspendTimer: Cancellable | undefined;
  /** Why the agent has ended the worker, and what the worker was doing then: starting, or computing a certain item. */
  #ending: { readonly cause: WorkerCause; readonly at: FailurePlace } | undefined;

  constructor(host: DriverHost, borrowed: BorrowedSandbox, { request: _request, ...needs }: SandboxNeeds, key: string) {
    this.key = key;
    this.#host = host;
    this.#sandbox = borrowed;
    this.#needs = needs;
    this.closed = this.#ended.promise.then(() => this.#serving).then(() => borrowed.release('close'));
  }

  get isIdle(): boolean {
    return this.#state === 'idle' && this.#ending === undefined;
  }

  get memoryBytes(): number {
    return this.#watch?.memoryBytes() ?? 0;
  }

  close(): Promise<void> {
    this.#end('stopped');
    return this.closed;
  }

  serve(request: PreparedAttempt): Promise<UncheckedResult> {
    const outcome = this.#serve(request);
    this.#serving = outcome.catch(() => undefined);
    return outcome;
  }

  get #channel(): WorkerChannel {
    const { channel } = this.#sandbox.tree;
    if (channel === undefined) throw new TypeError('the sandbox has no channel');
    return channel;
  }

  async #serve(request: PreparedAttempt): Promise<UncheckedResult> {
    const shard = new WorkerShard(this.#host, request, this.#needs.limits, (cause) => this.#end(cause));
    const stop = (): void => this.#end('stopped');
    this.#shard = shard;
    this.#suspendTimer?.cancel();
    request.signal.addEventListener('abort', stop);
    if (this.#state === 'starting') void this.#run(shard);
    else shard.attach(this.#sandbox.tree);
    if (request.signal.aborted) stop();
    let reply: WorkerReply;
    try {
      reply = await this.#exchange(shard);
    } catch (error) {
      stop();
      await this.#ended.promise;
      throw error;
    } finally {
      request.signal.removeEventListener('abort', stop);
      await shard.close();
    }
    const observed = this.#observed.splice(0);
    if (!request.signal.aborted) deliverRecord(observed, this.#sandbox, request, reply?.type !== 'result');
    // Someone who used `corpgrid exec` may have changed the sandbox, so it serves no further shard.
    if (this.isIdle && this.#sandbox.tree.isEntered === true) this.#end('stopped');
    if (this.isIdle) this.#suspendTimer = this.#host.scheduler.after(SUSPEND_AFTER_MS, () => this.#sandbox.tree.freeze());
    const measured = { seconds: shard.seconds, peakMemoryBytes: this.#watch?.peakBytes() || undefined };
    if (reply?.type === 'result' && this.#ending?.cause !== 'disk') return { ok: true, ...measured, bytes: shard.result.bytes };
    const { at, failure, ...rest }: Failed =
      reply?.type === 'error'
        ? { at: shard.at, failure: { cause: 'error', message: reply.message } }
        : this.#failure(shard, await this.#ended.promise);
    return {
      ok: false,
      reason: request.signal.aborted ? 'stopped' : reportFailure(request, { ...failure, ...placeFields(at) }),
      ...measured,
      ...rest,
    };
  }

  /** Resolves when the shard has its reply and its log, and the worker is idle or has ended. */
  async #exchange(shard: WorkerShard): Promise<WorkerReply> {
    await this.#ready.promise;
    const reply = await (this.isIdle ? this.#serveRequests(shard) : shard.reply.promise);
    await (this.isIdle ? this.#channel.drainOutput() : this.#ended.promise);
    return reply;
  }

  async #serveRequests(shard: WorkerShard): Promise<WorkerReply> {
    shard.begin();
    const header = await shard.provide(this.#channel);
    return shard.calls === undefined ? this.#sendRequest(shard, header) : this.#serveCalls(shard, header, shard.calls);
  }

  async #sendRequest(shard: WorkerShard, header: object, input?: Uint8Array): Promise<WorkerReply> {
    if (!this.isIdle) return null;
    this.#state = 'busy';
    shard.reply = Promise.withResolvers();
    await shard.send(this.#channel, header, input);
    return shard.reply.promise;
  }

  /** Resolves to the reply that ends the lease: an empty result, unless its last call has failed, or its result must be stored. */
  async #serveCalls(shard: WorkerShard, header: object, calls: LeasedCalls): Promise<WorkerReply> {
    let served = 0;
    let repliedSeconds = 0;
    shard.stopTimeLimit();
    for (let input = await calls.next(); input !== null && this.isIdle; input = await calls.next()) {
      // The failure of a call must not quote an earlier one.
      if (served > 0) shard.output.forgetTail('stderr');
      shard.begin();
      const printedBefore = shard.output.printedBytes();
      const reply = await this.#sendRequest(shard, header, input);
      if (reply?.type !== 'result' || shard.callResult === null) return reply;
      shard.stopTimeLimit();
      if (reply.traced === true && (await this.#hasLeftTraces(shard, printedBefore))) {
        await shard.result.write(Buffer.concat(shard.callResult));
        return reply;
      }
      if ((await shard.request.areFilesIntact?.()) === false) return { type: 'error', message: 'its files are damaged' };
      calls.reply(Buffer.concat(shard.callResult), shard.seconds - repliedSeconds);
      served = served + 1;
      repliedSeconds = shard.seconds;
    }
    // A worker that exits between two calls fails neither call. If it exits before its first call, that call must fail, or the worker would
    // be restarted for ever.
    return this.isIdle || (served > 0 && !shard.request.signal.aborted) ? { type: 'result' } : null;
  }

  /** Whether the call has printed, or may have missed a file. Only the end of its attempt stores the log and the record before the result. */
  async #hasLeftTraces({ output }: WorkerShard, printedBefore: number): Promise<boolean> {
    await this.#channel.drainOutput();
    return output.printedBytes() > printedBefore || this.#observed.some(({ kind }) => ['missing', 'created', 'listed'].includes(kind));
  }

  #end(cause: WorkerCause): void {
    if (this.#ending !== undefined) return;
    this.#suspendTimer?.cancel();
    this.#ending = { cause, at: this.#shard === undefined ? null : this.#shard.at };
    this.#sandbox.tree.kill();
  }

  /** Runs the process from its start to its end. Never rejects. */
  async #run({ request }: WorkerShard): Promise<void> {
    const { tree, oomKills } = this.#sandbox;
    const { limits, gpus } = this.#needs;
    let reading: Promise<void> | undefined;
    let end: CommandEnd;
    try {
      const scratch = createScratchMeter(this.#host.clock, this.#sandbox, this.#needs);
      const output = { stdoutPath: undefined, follow: async () => undefined, resultBytes: () => this.#shard?.resultBytes ?? 0 };
      end = await tree.run({
        ...commandOf(request),
        env: { ...environmentOf(tree, request, gpus), CORPGRID_WORKER: '1' },
        entries: [],
        stdinPath: devNull,
        maxFileBytes: scratch.maxBytes + 1,
        started: () => {
          this.#sandbox.copied?.();
          const isPaused = (): boolean => this.#shard?.suspension.isPaused() === true;
          this.#watch = watchLimits(this.#host, {
            tree,
            limits,
            scratch,
            output,
            oomKills,
            isPaused,
            hold: () => this.#shard?.suspension.hold(),
            end: (cause) => this.#end(cause),
          });
          this.#shard?.attach(tree);
          reading = this.#read();
        },
        observed: (each) => void this.#observed.push(each),
        onStaleFolder: () => this.#end('staleFolder'),
        proxy: this.#proxy(request),
        output: (stream, bytes) => this.#shard?.output.write(stream, bytes),
      });
      await Promise.all([reading, this.#watch?.stop()]);
    } catch (error) {
      end = { kind: 'lost', reason: String(error), exceeded: null };
    }
    this.#state = 'ended';
    this.#suspendTimer?.cancel();
    this.#ready.resolve();
    this.#shard?.reply.resolve(null);
    this.#shard?.calls?.close();
    this.#ended.resolve(end);
  }

  /** Connections outlive a shard, but the key for the grid's models is that of the current attempt. */
  #proxy({ process, bulk }: PreparedAttempt): SandboxProxy | undefined {
    const first = process?.network;
    if (first === undefined) return undefined;
    const current = (): typeof first => this.#shard?.request.process?.network ?? first;
    const handlers = Array.from(first.handlers ?? [], ([target, handler]): [string, Handler] => [
      target,
      (...args) => (current().handlers?.get(target) ?? handler)(...args),
    ]);
    return createProxy({
      ...first,
      bulk,
      scopeFor: (target) => current().scopeFor(target),
      handlers: new Map(handlers),
      note: (text) => this.#shard?.output.note(text),
    });
  }

  async #read(): Promise<void> {
    const decoder = new FrameDecoder();
    try {
      for await (const chunk of this.#channel.replies) {
        for (const part of decoder.push(chunk as Buffer)) {
          if (this.#ending !== undefined) return;
          const writing = this.#shard && this.#receive(part, this.#shard);
          if (writing !== undefined) await writing;
        }
      }
    } catch (error) {
      // Any other error means that the sandbox has ended.
      if (error instanceof WorkerProtocolError) this.#end({ protocol: error.message });
    }
  }

  /** Returns a promise while the disk is slower than the worker. @throws WorkerProtocolError */
  #receive(frame: FramePart, shard: WorkerShard): Promise<void> | undefined {
    if (frame.part === 'body') return shard.write(frame.bytes);
    const { header } = frame;
    if (frame.part === 'head') {
      if (!EXPECTED_MESSAGES[this.#state].includes(header.type))
        throw new WorkerProtocolError(`it sent ${header.type} while it was ${this.#state}`);
      if (header.type !== 'result' && frame.bodySize > 0) throw new WorkerProtocolError(`it sent ${header.type} with a body`);
      shard.expect(frame.bodySize);
      if (frame.bodySize > this.#needs.limits.outputMiB * MIB) this.#end('output');
    } else if (header.type === 'mark') {
      shard.at = header.item;
    } else {
      if (header.type !== 'ready') shard.reply.resolve(header);
      if (header.type === 'error' && this.#state === 'starting') this.#end('stopped');
      this.#state = 'idle';
      this.#ready.resolve();
    }
    return undefined;
  }

  #failure(shard: WorkerShard, end: CommandEnd): Failed {
    const { limits, own } = this.#needs;
    const process = { ...shard.request.process, own };
    const limit = end.exceeded ?? (end.kind === 'exit' && end.signal === 'SIGXFSZ' ? 'scratch' : null);
    const { cause, at } = this.#ending ?? { cause: limit, at: shard.at };
    const other = (message: string): Failed => ({ at, failure: { cause: 'other', message } });
    if (cause === 'start')
      return other(`it was not ready within ${process.worker?.startSeconds} s: send \`ready\`, or raise worker.startSeconds`);
    if (typeof cause === 'string')
      return { at, failure: failureFor(cause, limits), machineFailed: ['disk', 'diskLimit', 'stopped'].includes(cause) };
    if (cause !== null) return other(`it broke the worker protocol: ${cause.protocol}`);
    if (end.kind === 'lost') return { ...other(`the sandbox ended unexpectedly: ${end.reason}`), machineFailed: true };
    if (end.startError !== null) return { at, failure: startFailure(end.startError, commandOf(shard.request).argv[0], process) };
    if (isOomVictim(end, this.#sandbox.oomKills)) return { ...other(OOM_REASON), machineFailed: true };
    const failure = exitFailure(end, { stderr: shard.output.tail('stderr') }, limits, process);
    return { at, failure, ...(end.code !== null && { exitCode: end.code }) };
  }
}

interface Failed {
  readonly at: FailurePlace;
  readonly failure: ShardFailure;
  readonly machineFailed?: boolean;
  readonly exitCode?: number;
}
