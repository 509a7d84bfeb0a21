import type { JobSpec } from '#contract/jobs/job-spec.ts';

import type { PackedObject } from '../pack/packed-object.ts';

export interface TrialOrder {
  readonly shard: number;
  /** Undefined: the job's own time limit. */
  readonly seconds: number | undefined;
  /** The real paths that the user has named, and which are not withheld although they look secret. A folder's path ends with `/`. */
  readonly named: readonly string[];
  /** The job's patterns. */
  readonly exclude?: readonly string[] | undefined;
  /** The trial is stopped once it has used these paths, and then no new one for a few seconds. */
  readonly awaited?: readonly string[];
}

/** All paths are real ones. */
export interface TrialResult {
  /** The files, links and folders that the command has used, and the regular files among them. */
  readonly used: readonly string[];
  readonly files: readonly string[];
  /** The folders that it has listed, and those of the project in which Python has searched for modules. */
  readonly listed: readonly string[];
  readonly imported: readonly string[];
  /** What it has looked for, and this machine lacks. */
  readonly absent: readonly string[];
  /** The files that it was refused. */
  readonly withheld: readonly string[];
  readonly wasCut: boolean;
  readonly failure?: string;
}

/** What captures and repairs need of the program that packs it. */
export interface CaptureHost {
  /** Runs a shard on this machine's files. @throws GridError if this machine cannot */
  tryShard(
    job: { readonly spec: JobSpec; readonly objects: readonly PackedObject[] },
    order: TrialOrder,
    signal?: AbortSignal,
  ): Promise<TrialResult>;
  /** The one shard that will run, which is then always tried. */
  readonly onlyShard?: number | undefined;
  note(text: string): void;
  /** Asks a question with the answers yes and no. Undefined without a terminal. */
  ask(question: string): Promise<boolean | undefined>;
}
