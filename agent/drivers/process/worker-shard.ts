import { createReadStream } from 'node:fs';
import { stat } from 'node:fs/promises';
import path from 'node:path';

import type { ProcessTree, WorkerChannel } from '#agent/sandbox/process-tree.ts';
import type { FailurePlace } from '#contract/jobs/failure-words.ts';

import type { DriverHost, PreparedAttempt } from '../driver.ts';
import { OutputWriter } from '../output-writer.ts';
import { createTimeLimit, type TimeLimit } from '../time-limit.ts';
import type { Cause } from './failure-reasons.ts';
import type { ProgramLimits } from './program-limits.ts';
import { createProgramOutput, type ProgramOutput } from './program-output.ts';
import { createSuspension, type Suspension } from './suspension.ts';
import { encodeHead } from './worker-frames.ts';

/** Why the agent ends a worker. `start`: it was not ready in time. */
export type WorkerCause = Cause | 'start' | { readonly protocol: string };

/** A worker's answer to a shard. Null: it has ended without one. */
export type Reply = { readonly type: 'result' } | { readonly type: 'error'; readonly message: string } | null;

/** One attempt in a persistent worker: its time limits, its log, its request and its result. */
export class WorkerShard {
  readonly request: PreparedAttempt;
  readonly output: ProgramOutput;
  readonly result: OutputWriter;
  readonly suspension: Suspension;
  readonly reply = Promise.withResolvers<Reply>();
  /** Where a failure would be now. */
  at: FailurePlace = 'start';
  resultBytes = 0;
  readonly #startTime: TimeLimit;
  readonly #shardTime: TimeLimit;
  #isTimed = false;
  #isOver = false;

  constructor(host: DriverHost, request: PreparedAttempt, limits: ProgramLimits, end: (cause: WorkerCause) => void) {
    this.request = request;
    const log: PreparedAttempt['log'] = (stream, bytes) => (this.#isOver ? undefined : request.log?.(stream, bytes));
    this.output = createProgramOutput({ ...request, log }, limits, end);
    this.result = new OutputWriter(request, () => end('disk'));
    this.#startTime = createTimeLimit(host, (request.process?.worker?.startSeconds ?? 0) * 1000, () => end('start'));
    this.#shardTime = createTimeLimit(host, limits.timeoutSeconds * 1000, () => end('time'));
    this.suspension = createSuspension({ run: () => this.#time(true), stop: () => this.#time(false), seconds: () => this.seconds });
  }

  /** Includes the worker's start-up, if this shard waited for it. */
  get seconds(): number {
    return this.#startTime.seconds() + this.#shardTime.seconds();
  }

  /** The worker's process runs. */
  attach(tree: ProcessTree): void {
    this.suspension.attach(tree);
    this.request.started?.(this.suspension);
  }

  /** The worker is ready, so the shard's own time limit takes over. */
  begin(): void {
    this.#startTime.stop();
    this.at = null;
    this.#time(this.#isTimed);
  }

  /** Resolves when the worker has taken the whole request, or can no longer take it. @throws if the shard's files cannot be read */
  async send({ requests, provide }: WorkerChannel): Promise<void> {
    const { input, inputPath, process } = this.request;
    const own = (process?.layers ?? []).flatMap(({ isOwn, folder, entries }) =>
      isOwn ? entries.flatMap((entry) => (entry.type === 'file' ? [{ ...entry, source: path.join(folder, entry.path) }] : [])) : [],
    );
    const folder = await provide(new Map(own.map(({ sha256, source }) => [sha256, source])));
    const files = Object.fromEntries(own.map((file) => [file.path, path.join(folder, file.sha256)]));
    const header = { type: 'shard', index: process?.worker?.index, files, values: process?.worker?.values };
    if (input !== undefined) return void requests.write(Buffer.concat([encodeHead(header, input.length), input]));
    requests.write(encodeHead(header, (await stat(inputPath)).size));
    for await (const chunk of createReadStream(inputPath)) {
      // The callback also comes if the worker has ended.
      if (await new Promise((resolve) => requests.write(chunk as Buffer, resolve))) return;
    }
  }

  /** Stops the time limits, and passes on the rest of the log and of the result. */
  async close(): Promise<void> {
    this.suspension.resume();
    this.suspension.attach(null);
    await this.output.flush();
    this.#isOver = true;
    await this.result.close();
  }

  #time(isTimed: boolean): void {
    this.#isTimed = isTimed;
    const limit = this.at === 'start' ? this.#startTime : this.#shardTime;
    if (isTimed) limit.run();
    else limit.stop();
  }
}
