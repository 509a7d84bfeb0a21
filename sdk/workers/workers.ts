import type { JobDefinition } from '../job-definition.ts';

/** The public types of `grid.workers` (docs/programs/functions.md). */

/** The type of a module whose exports are not known. */
export type UntypedModule = Readonly<Record<string, (value: unknown) => unknown>>;

/** The names of a module's functions. */
export type FunctionName<Module> = string &
  { [Name in keyof Module]: Awaited<Module[Name]> extends (...args: never[]) => unknown ? Name : never }[keyof Module];

type Exported<Module, Name> = Name extends keyof Module ? Awaited<Module[Name]> : never;
type ArgumentOf<Module, Name> = Exported<Module, Name> extends (value: infer Value, ...more: never[]) => unknown ? Value : never;
type ResultOf<Module, Name> = Exported<Module, Name> extends (...args: never[]) => infer Result ? Awaited<Result> : never;

type JobSettings = Pick<
  JobDefinition,
  | 'inputs'
  | 'env'
  | 'secrets'
  | 'network'
  | 'mounts'
  | 'limits'
  | 'resources'
  | 'constraints'
  | 'priority'
  | 'maxParallel'
  | 'copies'
  | 'watch'
  | 'tenant'
  | 'worker'
>;

/** The module, and the fields of a job that apply to its workers. */
export interface WorkersOptions<Name extends string = 'default'> extends JobSettings {
  /** A path or a file URL. The files that it imports are sent with it. */
  readonly module: string | URL;
  /** The export that calls use unless they name another. Default: `default`. */
  readonly name?: Name;
  /** Sent once to each machine. Functions get `{ workerData }` as their second argument. */
  readonly workerData?: unknown;
  /** Default: Node 26, and the installed versions of the npm packages that the module imports. `false` uses each machine's own Node. */
  readonly environment?: JobDefinition['environment'];
  /** The folder that paths are relative to. Default: the current directory. */
  readonly cwd?: string;
  /** Default: the name of the module's file. */
  readonly jobName?: string;
  /** Default: true, which stores each result, with a receipt, before it is delivered. False makes a single call about three times as fast. */
  readonly durable?: boolean;
  /** Receives what the workers print, and on stderr what the calls wait for. Default: this process's stdout and stderr. */
  readonly output?: (stream: 'stdout' | 'stderr', text: string) => void;
}

export interface CallOptions<Name extends string = string> {
  /** The export to call. */
  readonly name?: Name;
  /** Rejects the call with the signal's reason. A call that was sent already still runs. */
  readonly signal?: AbortSignal | undefined;
}

export interface MapOptions<Name extends string = string> extends CallOptions<Name> {
  /** The most values that are taken before their results are consumed. Default: enough to keep the grid busy, at most 50,000. */
  readonly readAhead?: number;
}

/** Calls the functions of one module on the grid. Arguments and results are structured clones. A call may run more than once. */
export interface Workers<Module = UntypedModule, Default extends string = 'default'> {
  /** The id of the job that takes the calls. */
  readonly jobId: string;
  /**
   * Resolves to the function's result, or rejects with what it threw. An Error keeps its name, message, stack, cause and data properties.
   *
   * @throws GridError BAD_REQUEST for a value that cannot be cloned; WORKER_FAILED if the call ended its worker twice, or the module cannot
   * be loaded; CONFLICT if the workers are closed or their job has ended
   */
  run<Name extends FunctionName<Module> | Default = Default>(
    value: ArgumentOf<Module, Name>,
    options?: CallOptions<Name>,
  ): Promise<ResultOf<Module, Name>>;
  /** Calls the function for each value, and yields the results in their order. The first failure in that order ends it, and throws like `run`. */
  map<Name extends FunctionName<Module> | Default = Default>(
    values: Iterable<ArgumentOf<Module, Name>> | AsyncIterable<ArgumentOf<Module, Name>>,
    options?: MapOptions<Name>,
  ): AsyncGenerator<ResultOf<Module, Name>, void>;
  /** Refuses new calls, waits for the others, and closes the job. With `force` it rejects them and cancels the job. */
  close(options?: { readonly force?: boolean }): Promise<void>;
}
