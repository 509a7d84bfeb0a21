import type { Submitter } from '#actors/job/jobs.protocol.ts';
import { objectFile } from '#actors/services/models/inspect-object.ts';
import { OpenJobClient } from '#contract/api/open-job-client.ts';
import { type ByteFile, bytesFile } from '#contract/gguf/gguf-writer.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import type { ObjectRef } from '#contract/primitives.ts';
import { pause } from '#runtime/actor/pause.ts';
import { asRefusal } from '#runtime/database/connection-errors.ts';
import { GridError, statusOf } from '#runtime/errors.ts';
import { withRetries } from '#runtime/with-retries.ts';

import type { GatewayArgs } from '../context.ts';
import { shardsWait } from '../rest/shards-wait.ts';

const POLL_MS = 1_000;
/** Enough for a job to move to another coordinator, or for the database to restart. */
const MAX_TRIES = 25;

export type ClientArgs = Pick<GatewayArgs, 'jobs' | 'services' | 'host'>;

/** The coordinator as the client of a job that is private (hidden from all keys) and open (its shards are appended while it runs). */
export class PrivateJobClient {
  readonly id: string;
  /** The hashes of the objects that it has stored. */
  readonly stored: string[] = [];
  readonly #args: ClientArgs;
  readonly #by: Submitter;
  readonly #signal: AbortSignal;
  readonly #outputs = new Map<number, ByteFile>();
  readonly #client: OpenJobClient;
  #isSubmitted = false;

  constructor(args: ClientArgs, id: string, by: Submitter, signal: AbortSignal) {
    this.id = id;
    this.#args = args;
    this.#by = { ...by, isGrid: true };
    this.#signal = signal;
    this.#client = new OpenJobClient({
      append: (append) => args.jobs.append(id, append, this.#by),
      results: (query) => args.jobs.results(id, query, null),
      store: (bytes) => this.store(bytes),
      repeat: (request) => this.#withRetries(request),
    });
  }

  /** The number of appended shards. */
  get shards(): number {
    return this.#client.shards;
  }

  /** Stores an input that no other job has. */
  async store(bytes: AsyncIterable<Uint8Array> | Uint8Array): Promise<ObjectRef> {
    const { services, host } = this.#args;
    const ref = await services.objects.put(bytes);
    this.stored.push(ref.sha256);
    await this.#withRetries(() => services.store.grantObjects(this.#by.tenant, [ref], host.clock.wall()));
    return ref;
  }

  async submit(spec: JobSpec): Promise<void> {
    this.#signal.throwIfAborted();
    this.#isSubmitted = true;
    await this.#withRetries(() => this.#args.jobs.submit({ id: this.id, spec }, this.#by));
  }

  append(inputs: readonly ObjectRef[]): Promise<void> {
    return this.#client.append(inputs.map((input) => ({ input })));
  }

  /** Returns the output of a finished shard, and forgets it. */
  take(shard: number): ByteFile | undefined {
    const output = this.#outputs.get(shard);
    this.#outputs.delete(shard);
    return output;
  }

  /**
   * Receives the outputs of finished shards. With `waits` it waits up to a second for one, and returns why no machine works on the job.
   *
   * @throws the signal's reason; GridError MODEL_FAILED if a shard or the job has failed, or no device can ever take it
   */
  async receive(waits: boolean): Promise<string | null> {
    const { services } = this.#args;
    this.#signal.throwIfAborted();
    const page = await this.#client.next(waits ? POLL_MS : 0);
    for (const result of page.results) {
      if (result.state === 'failed') throw failure(result.reason);
      const { shard, output, outputBase64: inline } = result;
      this.#outputs.set(shard, inline === undefined ? objectFile(services.objects, output) : bytesFile(Buffer.from(inline, 'base64')));
    }
    if (page.ended || page.isLost) throw failure(page.reason ?? 'the grid has lost a part of it');
    if (!waits || page.results.length > 0) return null;
    const wait = await this.#withRetries(() => shardsWait(this.#args, this.id));
    if (wait === undefined) return null;
    const { status, text, build, lacks = [] } = wait;
    if (status === 'unplaceable') {
      const cause = build === undefined ? text : `the speech engine is not installed, and ${text}`;
      throw failure([cause, ...lacks.map((lack) => lack.text)].join('; '));
    }
    return build?.line ? `installing the speech engine (once), ${Math.round(100 * (build.progress ?? 0))} %: ${build.line}` : text;
  }

  /** Waits a second, and keeps the job from cancelling itself as idle. @throws as `receive` */
  async idle(): Promise<void> {
    await pause(this.#args.host, POLL_MS);
    await this.receive(false);
  }

  /** Never rejects: a job that is not cancelled here cancels itself when it is idle. It is not closed, which would add it to the log of manifests. */
  async cancel(): Promise<void> {
    if (this.#isSubmitted) await this.#args.jobs.control(this.id, 'cancel', null).catch(() => undefined);
  }

  #withRetries<T>(request: () => Promise<T>): Promise<T> {
    return withRetries(request, async (error, failures) => {
      if (failures === MAX_TRIES || statusOf(asRefusal(error)) !== 503) throw error;
      await pause(this.#args.host, POLL_MS);
      this.#signal.throwIfAborted();
    });
  }
}

function failure(reason: string): GridError {
  return new GridError('MODEL_FAILED', `The grid could not transcribe the file: ${reason}`);
}
