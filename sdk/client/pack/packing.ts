import type { WantedEnvironment } from '#contract/api/environments.ts';
import type { InputView } from '#contract/environments/capture.ts';
import type { ByteFile } from '#contract/gguf/gguf-writer.ts';
import type { FileWork } from '#contract/jobs/job-file.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import type { OuterInput } from '#contract/data/outer-inputs.ts';
import { GridError } from '#runtime/errors.ts';
import { path, system, yieldToEventLoop } from '#runtime/files/file-platform.ts';
import { Spool } from '#runtime/files/spool.ts';

import type { CaptureHost } from '../capture/capture-host.ts';
import type { FlagLabels } from '../run-flags/flag-labels.ts';
import { excludedAnywhereBy, excludedBy, excludedOutsideBy } from './excluded.ts';
import { type LeftOut, unreadableReason } from './left-out.ts';
import { hashedObject, type PackedObject } from './packed-object.ts';
import type { TimeOrder } from './time-order.ts';
import type { FoundFile } from './found-file.ts';

/** Has the grid build an environment before the job is submitted. Its methods reject with a GridError if that is impossible. */
export interface EnvironmentBuilder {
  chooseArchitecture(constraints: JobSpec['constraints']): Promise<'x64' | 'arm64'>;
  /** `name` is for messages. */
  build(wanted: WantedEnvironment, name: string): Promise<void>;
}

export interface PackOptions {
  /** Absolute paths of the folders and files that results are written to. What a download wrote there is not uploaded again. */
  readonly outFolders?: readonly string[];
  /** For a job whose changes will be applied: the paths below a folder that earlier jobs have created. */
  readonly productsIn?: ((folder: string) => readonly string[]) | undefined;
  /** The job's `exclude`. */
  readonly exclude?: readonly string[] | undefined;
  /** The absolute path of the job file, which may have any name. */
  readonly jobFile?: string | undefined;
  /** The job comes from command-line flags, so advice names flags instead of job-file fields. */
  readonly fromFlags?: boolean;
  /** With `fromFlags`: the labels of the form fields that stand for the flags, which advice then names. */
  readonly labels?: FlagLabels;
  /** The job is for a schedule, which fills in `{date}` and sets the time zone. */
  readonly isScheduled?: boolean;
  /** The job runs on this machine, where nothing repairs it. */
  readonly isLocal?: boolean | undefined;
  /** No client follows the job's shards, as with a model server or an open job. */
  readonly isUnfollowed?: boolean;
  /** A program has passed the job as an object. */
  readonly hasNoFile?: boolean;
  /** The shards start like the local command, with the user's variables and home folder. Otherwise only the project counts. */
  readonly startsLikeUser?: boolean;
  /** What shards must know of the CLI's standard input. */
  readonly inputView?: InputView | undefined;
  /** The variables of the user's shell. */
  readonly variables?: Readonly<Record<string, string | undefined>>;
  /** With a builder, a command of the active virtual or conda environment gets the same packages. */
  readonly builder?: EnvironmentBuilder;
  readonly captureHost?: CaptureHost;
  /** An earlier job is packed again for its repair, so nothing is captured in advance. */
  readonly again?: { readonly packedAt: number; readonly isWhole: boolean; readonly listName: string };
  /** The job gets what the repairs of earlier runs have sent. That is the default with a `captureHost`. */
  readonly usesList?: boolean;
  /** Opens what `stdin: -` stands for. */
  readonly standardInput?: () => AsyncIterable<Uint8Array>;
  /**
   * For a step of a pipeline: its default working directory lacks the job `file`, other steps' files, and results that it does not read.
   */
  readonly pipeline?: {
    readonly step: string;
    readonly file: string | null;
    readonly isOfOthers: (file: string) => boolean;
    /** The source step whose `outputs` match this local file, unless the step names the file exactly. */
    readonly sourceOf: (file: string) => string | undefined;
    readonly mayEnter: (folder: string) => boolean;
  };
  /** Combines the packed fields with those of an earlier job, and packs the files itself. The command is then not compared with them. */
  readonly withEarlier?: (packed: Partial<JobSpec>, packing: Packing) => Promise<JobSpec>;
  /** Called a few times a second during long work, with a description of the current step. */
  readonly onProgress?: (step: string) => void;
}

/** One thing that the user asked to upload: the module, the working directory, a shared input, or the inputs of the shards. */
export interface PackedPart {
  readonly label: string;
  /** What the part consists of, such as `12 files` or `300 rows`. */
  readonly contents: string;
  readonly objects: readonly PackedObject[];
}

const PAUSE_EVERY_MS = 100;
export const ARCHIVE = /\.(tar\.gz|tgz|tar)$/i;

/** The state that the steps of packing one job share. */
export class Packing {
  /** The real path of the folder that the job's paths are relative to. */
  readonly folder: string;
  readonly options: PackOptions;
  readonly parts: PackedPart[] = [];
  readonly leftOut: LeftOut[] = [];
  readonly warnings: string[] = [];
  /** The inputs outside the working directory that a shard also has at their relative paths, such as `../data`. */
  readonly outerInputs: OuterInput[] = [];
  /** The folders of outputs that are links or behind one, and for which the working directory has an empty folder. */
  readonly linkedOutputs: string[] = [];
  /** What the client itself has written or will write, by absolute path, each with its entry of `outFolders`. `findWritten` fills it. */
  readonly written = new Map<string, { readonly destination: string; readonly reason: string }>();
  /** The absolute paths of the files that were read. */
  readonly locations: string[] = [];
  /** The patterns of the shards' files, for their paths in the working directory. */
  readonly shardPatterns: string[] = [];
  /** The files that were read for the environment, as the job names them. */
  readonly packageFiles = new Set<string>();
  /** The files of each tree. */
  readonly treeFiles: (readonly FoundFile[])[] = [];
  /** The modification times of the files and folders of the working directory, by path, in milliseconds. */
  readonly times = new Map<string, number>();
  /** The user's variables that the lines of a list or the start of the standard input name. */
  readonly inputVariables = new Set<string>();
  /** A part of the command or its scripts that appears to depend on the times of files. */
  timeReader: string | undefined;
  /** For a job that starts a build tool. */
  timeOrder: TimeOrder | undefined;
  /** Wall clock, ms: before any file was looked at. */
  readonly startedAt = Date.now();
  /** The current step, for progress reports. */
  step = '';
  /** Whether a pattern of `exclude` for any depth matches a path that starts with `../`. */
  readonly excludesAnywhere: (name: string) => boolean;
  readonly #isExcluded: (name: string) => boolean;
  readonly #isExcludedOutside: ((name: string) => boolean) | undefined;
  readonly #spools: Spool[] = [];
  #pausedAt = performance.now();

  constructor(folder: string, options: PackOptions = {}) {
    this.folder = folder;
    this.options = options;
    this.excludesAnywhere = excludedAnywhereBy(options.exclude);
    this.#isExcluded = excludedBy(options.exclude);
    this.#isExcludedOutside = excludedOutsideBy(options.exclude);
  }

  /** Whether `exclude` matches a path in a shard, or the local path of an input from elsewhere. The name of a folder ends with `/`. */
  excludes(name: string, location = ''): boolean {
    const local = (): string => path.relative(this.folder, location).replaceAll(path.sep, '/') + (name.endsWith('/') ? '/' : '');
    return this.#isExcluded(name) || (location !== '' && this.#isExcludedOutside?.(local()) === true);
  }

  /** Whether a client will compare what the shards of this job missed with this machine's files. */
  isChecked({ run, publish, worker, watch, workdir }: FileWork): boolean {
    const isWatched = run !== undefined && publish === undefined && worker === undefined && watch !== false;
    const isFollowed = system !== 'browser' && this.options.isUnfollowed !== true;
    return isWatched && isFollowed && !ARCHIVE.test(String(workdir));
  }

  /** Whether the user need not hear of left-out files, because a miss fails the command that submits the job. */
  isCheckedAtOnce(job: FileWork): boolean {
    return this.isChecked(job) && this.options.isScheduled !== true;
  }

  /** What relative paths start from, as a message names it. */
  get base(): string {
    return this.options.fromFlags === true ? 'the current folder' : this.options.hasNoFile === true ? this.folder : 'the job file';
  }

  /** Why a search that starts at `root` leaves this path out, or null. One that starts in a results folder is meant to find results. */
  writtenReason(location: string, root: string): string | null {
    const found = this.written.get(location);
    return found === undefined || (root + path.sep).startsWith(found.destination + path.sep) ? null : found.reason;
  }

  /** Temporary storage that lasts until `close`. */
  spool(): Spool {
    const spool = new Spool();
    this.#spools.push(spool);
    return spool;
  }

  /** Whether `pause` would yield now. A tight loop checks this first, to save the cost of an `await`. */
  get isPauseDue(): boolean {
    return performance.now() - this.#pausedAt >= PAUSE_EVERY_MS;
  }

  /** Packing uses synchronous file calls, which are several times faster for small files. This lets signal handlers and timers run. */
  async pause(): Promise<void> {
    if (!this.isPauseDue) return;
    this.options.onProgress?.(this.step);
    await yieldToEventLoop();
    this.#pausedAt = performance.now();
  }

  hash(file: ByteFile): Promise<PackedObject> {
    return hashedObject(file, () => this.pause());
  }

  /** The error for a path that the user named and that cannot be opened. */
  unreadable(given: string, field: string, cause: unknown): GridError {
    const fix = this.options.fromFlags === true ? 'check the path' : `paths are relative to ${this.base}`;
    return new GridError('NOT_FOUND', `${given} ${unreadableReason(cause)}`, { path: field, fix, cause });
  }

  close(): void {
    for (const spool of this.#spools) spool.close();
  }
}

/** Awaits `work`, and adds `field` to a GridError that names no field. */
export async function atField<T>(field: string, work: Promise<T>): Promise<T> {
  try {
    return await work;
  } catch (error) {
    throw error instanceof GridError && error.path === undefined ? withPath(error, field) : error;
  }
}

export function withPath(error: GridError, path: string): GridError {
  return new GridError(error.code, error.message, { path, cause: error, ...(error.fix === undefined ? {} : { fix: error.fix }) });
}
