import { createReadStream } from 'node:fs';
import { stat } from 'node:fs/promises';
import path from 'node:path';

import type { ProcessTree, WorkerChannel } from '#agent/sandbox/process-tree.ts';
import { MAX_LEASE_BYTES } from '#contract/agent/lease-link.ts';
import type { FailurePlace } from '#contract/jobs/failure-words.ts';
import type { FromWorker } from '#contract/jobs/worker.ts';
import { MIB } from '#contract/primitives.ts';

import type { DriverHost, LeasedCalls, PreparedAttempt } from '../driver.ts';
import { OutputWriter } from '../output-writer.ts';
import { createTimeLimit, type TimeLimit } from '../time-limit.ts';
import type { Cause } from './failure-reasons.ts';
import type { ProgramLimits } from './program-limits.ts';
import { createProgramOutput, type ProgramOutput } from './program-output.ts';
import { createSuspension, type SuspendableProcess } from './suspension.ts';
import { encodeHead } from './worker-frames.ts';

/** Why the agent ends a worker. `start`: it was not ready in time. */
export type WorkerCause = Cause | 'start' | { readonly protocol: string };

/** A worker's answer to a shard. Null: it has ended without one. */
export type WorkerReply = Extract<FromWorker, { type: 'result' | 'error' }> | null;

/** One attempt in a persistent worker: its time limits, its log, its request and its result. A lease has a request for each call. */
export class WorkerShard {
  readonly request: PreparedAttempt;
  readonly calls: LeasedCalls | undefined;
  readonly output: ProgramOutput;
  readonly result: OutputWriter;
  readonly suspension: SuspendableProcess;
  /** The reply to the current request. */
  reply = Promise.withResolvers<WorkerReply>();
  /** What a failure would be attributed to now: the worker's start, the item that it last marked, or nothing (null). */
  at: FailurePlace = 'start';
  resultBytes = 0;
  /** The result of the current call, unless it is too large for a reply and is therefore the attempt's result. */
  callResult: Uint8Array[] | null = null;
  readonly #requestLimit: () => TimeLimit;
  /** The time limit of the start-up, or of the current request. */
  #limit: TimeLimit | null;
  #earlierSeconds = 0;
  #isTimed = false;
  #isOver = false;

  constructor(host: DriverHost, request: PreparedAttempt, limits: ProgramLimits, end: (cause: WorkerCause) => void) {
    this.request = request;
    this.calls = request.process?.worker?.calls;
    const log: PreparedAttempt['log'] = (stream, bytes) => (this.#isOver ? undefined : request.log?.(stream, bytes));
    this.output = createProgramOutput({ ...request, log }, limits, end);
    this.result = new OutputWriter(request, () => end('disk'));
    this.#limit = createTimeLimit(host, (request.process?.worker?.startSeconds ?? 0) * 1000, () => end('start'));
    this.#requestLimit = () => createTimeLimit(host, limits.timeoutSeconds * 1000, () => end('time'));
    this.suspension = createSuspension({ run: () => this.#time(true), stop: () => this.#time(false), seconds: () => this.seconds });
  }

  /** Includes the worker's start-up, if this shard waited for it, but not the time between calls. */
  get seconds(): number {
    return this.#earlierSeconds + (this.#limit?.seconds() ?? 0);
  }

  /** Call when the worker's process runs. From then on, the attempt can be suspended. */
  attach(tree: ProcessTree): void {
    this.suspension.attach(tree);
    this.request.started?.(this.suspension);
  }

  /** Starts the time limit of a new request. */
  begin(): void {
    this.stopTimeLimit();
    this.#limit = this.#requestLimit();
    this.#time(this.#isTimed);
  }

  /** Stops the current time limit, because the worker is ready and has no request. */
  stopTimeLimit(): void {
    this.#limit?.stop();
    this.#earlierSeconds = this.seconds;
    this.#limit = null;
    this.at = null;
  }

  /** Prepares for the body of a message whose header has arrived. */
  expect(bodySize: number): void {
    this.resultBytes = bodySize;
    this.callResult = this.calls !== undefined && bodySize <= MAX_LEASE_BYTES ? [] : null;
  }

  /** Takes a part of the result. Returns a promise while the disk is slower than the worker. */
  write(bytes: Uint8Array): Promise<void> | undefined {
    return this.callResult === null ? this.result.write(bytes) : void this.callResult.push(bytes);
  }

  /** Gives the worker the shard's own files, and returns the header of its requests. @throws if the files cannot be read */
  async provide({ provide }: WorkerChannel): Promise<object> {
    const { process } = this.request;
    const own = (process?.layers ?? []).flatMap(({ isOwn, folder, entries }) =>
      isOwn ? entries.flatMap((entry) => (entry.type === 'file' ? [{ ...entry, source: path.join(folder, entry.path) }] : [])) : [],
    );
    const folder = await provide(new Map(own.map(({ sha256, source }) => [sha256, source])));
    const files = Object.fromEntries(own.map((file) => [file.path, path.join(folder, file.sha256)]));
    return { type: 'shard', index: process?.worker?.index, files, values: process?.worker?.values };
  }

  /** Resolves when the worker has taken the whole request, or can no longer take it. @throws if the input cannot be read */
  async send({ requests }: WorkerChannel, header: object, input = this.request.input): Promise<void> {
    const { inputPath } = this.request;
    if (input !== undefined) return void requests.write(Buffer.concat([encodeHead(header, input.length), input]));
    requests.write(encodeHead(header, (await stat(inputPath)).size));
    for await (const chunk of createReadStream(inputPath, { highWaterMark: MIB })) {
      // The callback also comes if the worker has ended.
      if (await new Promise((resolve) => requests.write(chunk as Buffer, resolve))) return;
    }
  }

  /** Stops the time limits, and passes on the rest of the log and of the result. */
  async close(): Promise<void> {
    this.suspension.resume();
    this.suspension.attach(null);
    this.output.flush();
    this.#isOver = true;
    await this.result.close();
  }

  #time(isTimed: boolean): void {
    this.#isTimed = isTimed;
    if (isTimed) this.#limit?.run();
    else this.#limit?.stop();
  }
}
