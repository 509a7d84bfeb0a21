import { buffer } from 'node:stream/consumers';

import { OpenJobClient, type OpenJobRoutes } from '#contract/api/open-job-client.ts';
import type { FinishedShard } from '#contract/api/open-jobs.ts';
import type { ObjectRef } from '#contract/primitives.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { MeasuredDownload } from '#runtime/net/measured-transfer.ts';

import { bytesOf, type GridClient } from './grid-client.ts';
import { outputBytes } from './results/shard-output.ts';

/** The REST client of an open job, which is a job to which the client appends shards while it runs. */
export class RemoteOpenJob extends OpenJobClient {
  readonly upload: (bytes: Uint8Array) => Promise<ObjectRef>;
  /** The output of a shard, checked against its hash. It is one request, and is not repeated. */
  readonly output: (result: Extract<FinishedShard, { state: 'done' }>, signal?: AbortSignal) => Promise<Buffer>;

  constructor(client: GridClient, id: string, repeat: OpenJobRoutes['repeat'], signal?: AbortSignal) {
    async function store(bytes: Uint8Array): Promise<ObjectRef> {
      const ref = { sha256: sha256Hex(bytes), size: bytes.length };
      await client.upload(ref, { bytes }, signal);
      return ref;
    }
    super({
      append: (append) => client.appendShards(id, append),
      results: (query) => client.nextResults(id, query, signal),
      store,
      repeat,
    });
    this.upload = store;
    this.output = (result, ends) => {
      async function open(shard: number, size: number): Promise<AsyncIterable<Uint8Array>> {
        const measured = new MeasuredDownload(client.downlink, size);
        const response = await client.output(id, shard, ends, undefined, { headers: measured.headers });
        return measured.read(response.headers, bytesOf(response, ends), size);
      }
      return buffer(outputBytes(result, open));
    };
  }

  /** Keeps the job open until the timer is cleared. A failure shows in the next call of `next`. */
  keepAlive(everyMs: number): NodeJS.Timeout {
    return setInterval(() => void this.peek().catch(() => undefined), everyMs).unref();
  }
}
