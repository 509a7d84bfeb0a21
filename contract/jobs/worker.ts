import { z } from 'zod';

/** Persistent workers: the spec field, and the messages of a worker process (docs/reference/workers.md). */

/** A worker that asks for the longest idle time holds state that a new one would lack. It gives way only for memory or a GPU. */
export const MAX_WORKER_IDLE_SECONDS = 86_400;

export const WorkerSettings = z.strictObject(
  {
    /** The time from the start of the process to its `ready`. */
    startSeconds: z.number().int().min(1).max(86_400).default(600),
    /** How long a worker without a shard is kept if nothing else needs its resources. */
    idleSeconds: z.number().int().min(0).max(MAX_WORKER_IDLE_SECONDS).default(300),
  },
  { error: ({ code }) => (code === 'invalid_type' ? 'expected settings such as { idleSeconds: 60 }, or {} for the defaults' : undefined) },
);
export type WorkerSettings = z.infer<typeof WorkerSettings>;

export const MAX_WORKER_HEADER_BYTES = 65_536;

/** The header of a message from a worker to its agent. */
export const FromWorker = z.discriminatedUnion('type', [
  z.object({ type: z.literal('ready') }),
  z.object({ type: z.literal('mark'), item: z.uint32() }),
  z.object({ type: z.literal('result'), traced: z.boolean().optional() }),
  z.object({ type: z.literal('error'), message: z.string() }),
]);
export type FromWorker = z.infer<typeof FromWorker>;

/** The fields of a job, from a file or a spec, that `worker` restricts. */
export interface WorkerFields extends Readonly<Partial<Record<keyof typeof EXCLUDED | 'run' | 'worker', unknown>>> {
  readonly cache?: boolean | undefined;
  readonly quorum?: number | undefined;
  readonly trust?: object | undefined;
}

const EXCLUDED = {
  checkpoint: 'a worker’s state belongs to no single shard',
  outputs: 'a shard’s result is the worker’s reply',
  changes: 'a shard’s result is the worker’s reply',
  stdin: 'a worker gets its input in requests; share the file with `inputs`',
  okExitCodes: 'a worker that exits fails its shard',
};

export function fitsWorker(fields: WorkerFields, refuse: (path: string[], message: string) => void): void {
  const { worker, run, cache, quorum = 1, trust } = fields;
  if (worker === undefined) return;
  if (run === undefined) return refuse(['worker'], 'belongs to `run`: give the command that serves the shards');
  const shared = 'the shards of a job with `worker` share a process, so a result may depend on earlier shards';
  if (trust === undefined ? quorum > 1 : !('quorum' in trust) || trust.quorum !== 1) {
    refuse([trust === undefined ? 'quorum' : 'trust'], `${shared}: use a quorum of 1`);
  }
  if (cache === true) refuse(['cache'], `${shared}: remove \`cache\``);
  for (const name of Object.keys(EXCLUDED) as (keyof typeof EXCLUDED)[]) {
    if (fields[name] !== undefined) refuse([name], `cannot be combined with \`worker\`: ${EXCLUDED[name]}`);
  }
}
