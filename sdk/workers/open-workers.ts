import { randomUUID } from 'node:crypto';

import { GridError } from '#runtime/errors.ts';

import type { GridClient } from '../client/grid-client.ts';
import { submitPacked } from '../client/submit-job.ts';
import { type Call, CallPool } from './call-pool.ts';
import { defaultReadAhead, mapCalls, type StartedCall } from './map-calls.ts';
import { encodeArgument, packWorkers } from './pack-workers.ts';
import type { Output } from './worker-output.ts';
import type { CallOptions, Workers, WorkersOptions } from './workers.ts';

const toConsole: Output = (stream, text) => void process[stream].write(text);

/** Submits the job of `grid.workers`, and returns its handle. @param shardsPerJob for tests */
export async function openWorkers(client: GridClient, options: WorkersOptions<string>, shardsPerJob?: number): Promise<Workers> {
  const job = await packWorkers(options);
  const { name: defaultName = 'default', output = toConsole, durable = true } = options;
  const [submitted] = await submitPacked(client, [job]);
  for (const warning of [...job.warnings, ...(submitted?.notes ?? [])]) output('stderr', `corpgrid: ${warning}\n`);
  const { spec } = job;
  const submitAgain = async (): Promise<string> => (await client.submit({ id: randomUUID(), spec })).id;
  const mayWarn = (spec.constraints?.os?.length ?? 0) > 1;
  const pool = new CallPool({ client, firstJob: job.id, submitAgain, output, durable, mayWarn, ...(shardsPerJob && { shardsPerJob }) });

  function start(value: unknown, name: string): StartedCall {
    if (typeof name !== 'string') throw new GridError('BAD_REQUEST', 'expected the name of an export', { path: 'name' });
    const call: Call = { name, argument: encodeArgument(value, 'value'), resolve() {}, reject() {} };
    const result = new Promise((resolve, reject) => Object.assign(call, { resolve, reject }));
    pool.add(call);
    return { call, result };
  }

  return {
    get jobId() {
      return pool.jobId;
    },
    async run(value, { name = defaultName, signal }: CallOptions = {}) {
      signal?.throwIfAborted();
      const { call, result } = start(value, name);
      if (signal === undefined) return result;
      const abandon = (): void => Object.assign(call, { isAbandoned: true }).reject(signal.reason);
      signal.addEventListener('abort', abandon);
      return result.finally(() => signal.removeEventListener('abort', abandon));
    },
    map(values, { name = defaultName, signal, readAhead }: CallOptions & { readAhead?: number } = {}) {
      if (readAhead !== undefined && !(readAhead >= 1)) throw new GridError('BAD_REQUEST', 'expected at least 1', { path: 'readAhead' });
      return mapCalls(values, {
        start: (value) => start(value, name),
        readAhead: () => readAhead ?? defaultReadAhead(pool.capacity(name)),
        signal,
      });
    },
    close: ({ force = false } = {}) => pool.close(force),
  } as Workers;
}
