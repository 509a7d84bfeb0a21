import type { JobNetwork } from '../jobs/job-access.ts';
import type { Limits } from '../jobs/spec/limits.ts';
import type { Run } from '../jobs/process-fields.ts';
import type { Resources } from '../jobs/requirements.ts';
import type { NoticeTarget } from './notices.ts';

/** What `GET /api/jobs/ID/description` returns: what the submitter asked for. Long lists are cut to their first names. */
export interface JobDescription {
  /** Shell text, or a program and its arguments. A module appears as `sha256:HASH`. */
  readonly command: Run;
  /** `command`: the job has `run`. `build`: the coordinator made it to build an environment. */
  readonly kind: 'command' | 'wasm' | 'process' | 'kernel' | 'build';
  /**
   * Present if `command` only starts the worker program of a client library, which runs the user's functions or actors. `files` and `env`
   * then leave out what that program needs.
   */
  readonly calls?: { readonly by: 'python' } | { readonly by: 'workers' | 'deployment'; readonly module: string } | undefined;
  readonly shards: {
    readonly per: 'count' | 'file' | 'row' | 'index' | 'combination' | 'input' | 'call';
    /** Null while the job's sources or its client have not determined it. */
    readonly count: number | null;
    /** The index ranges, the parameters, the patterns, or the inputs of the first shards. */
    readonly examples: readonly string[];
    /** Whether `examples` names only the first shards. */
    readonly hasMore: boolean;
  };
  /** The working directory and the shared inputs. Null if they are missing from the object store. */
  readonly files: { readonly count: number; readonly bytes: number; readonly first: readonly string[] } | null;
  /** The patterns by which the client chose a file or a folder for each shard, if it has recorded them. */
  readonly inputPatterns?: readonly string[] | undefined;
  readonly stdinBytes?: number | undefined;
  readonly outputs?: readonly string[] | undefined;
  /** A key that cannot submit jobs gets null for each value. */
  readonly env?: Readonly<Record<string, string | null>> | undefined;
  readonly limits: Limits;
  /** `limits.memoryMiB` is only the first limit: a shard that needs more is repeated with more. */
  readonly autoMemory?: true | undefined;
  readonly resources?: Resources | undefined;
  readonly retries: number;
  readonly copies?: boolean | undefined;
  readonly maxParallel?: number | undefined;
  /** The operating systems that the job names, as `linux`, `darwin` and `win32`. */
  readonly os?: readonly string[] | undefined;
  readonly pools?: readonly string[] | undefined;
  /** Whether the job runs on trusted devices only. */
  readonly trusted?: boolean | undefined;
  readonly network?: JobNetwork | undefined;
  readonly mounts?: readonly string[] | undefined;
  readonly secrets?: readonly string[] | undefined;
  readonly notify?: readonly NoticeTarget[] | undefined;
}
