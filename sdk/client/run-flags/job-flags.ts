/** The flags of `corpgrid run` that describe the job, as they were typed. */
export interface JobFlags {
  readonly each?: readonly string[];
  readonly csv?: string;
  readonly jsonl?: string;
  readonly lines?: string;
  readonly array?: string;
  readonly grid?: readonly string[];
  readonly workdir?: string | false;
  readonly input?: readonly string[];
  readonly exclude?: readonly string[];
  readonly stdin?: boolean;
  /** Job ids. */
  readonly from?: readonly string[];
  readonly output?: readonly string[];
  /** Part of the job only if it is a prefix in a bucket. */
  readonly out?: string | undefined;
  readonly prune?: boolean | undefined;
  readonly env?: readonly string[];
  readonly conda?: readonly string[];
  readonly channel?: readonly string[];
  readonly pip?: readonly string[];
  readonly npm?: readonly string[];
  readonly image?: string;
  readonly lock?: string;
  readonly bring?: readonly string[];
  readonly capture?: boolean;
  /** False with `--no-environment`. */
  readonly environment?: boolean;
  readonly okExit?: string;
  readonly cpus?: string;
  readonly memory?: string;
  readonly time?: string;
  readonly gpus?: string;
  readonly gpuMemory?: string;
  readonly gpuType?: string;
  readonly uses?: readonly string[];
  readonly processes?: string;
  readonly scratch?: string;
  readonly maxOutput?: string;
  readonly copies?: string;
  readonly watch?: string;
  readonly maxParallel?: string;
  readonly retries?: string;
  readonly allowHost?: readonly string[];
  readonly gridModels?: boolean;
  readonly mount?: readonly string[];
  readonly secret?: readonly string[];
  readonly failFast?: boolean;
  readonly cache?: boolean;
  readonly checkpoint?: string;
  readonly checkpointSignal?: string;
  readonly publish?: readonly string[];
  readonly idleStop?: string;
  readonly continue?: boolean;
  readonly os?: readonly string[];
  readonly power?: string;
  readonly pool?: readonly string[];
  readonly quorum?: string;
  readonly priority?: string;
  readonly name?: string;
  readonly notify?: readonly string[];
  readonly notifyOn?: string;
}
