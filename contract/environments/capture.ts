import { z } from 'zod';

import { pathProblem } from '#runtime/files/relative-path.ts';

import { parseJson } from '../json-value.ts';
import { ObjectRef } from '../primitives.ts';

/**
 * A captured job sees its submitter's files at their own paths (decision 0113). The files outside its working directory are a bundle whose
 * paths start with `CAPTURED_ROOT`. The settings are a variable of the job, so votes sign them and `cache` compares them.
 *
 * A plain job has the same settings with a `scope`. It uses its machine's system software, and gets further files only by a repair.
 */

export const CAPTURE_VARIABLE = 'GRID_CAPTURE';
export const CAPTURED_ROOT = '.corpgrid-root';
/** In the same bundle: the stand-ins, which are empty files and folders with the names of unsent entries, and the `CaptureIndex`. */
export const STAND_INS = '.corpgrid-unsent';
export const CAPTURE_INDEX = `${STAND_INS}.json`;
/** The folder of a result that has the outputs from outside the working directory, at their absolute paths. */
export const OUTER_OUTPUTS = 'outside-project';
/** Whether a path of a result is below that folder. */
export const isOuterOutput = (name: string): boolean => name.startsWith(`${OUTER_OUTPUTS}/`);
/** The sandbox needs these folders for itself. */
export const RESERVED_PATH = /^\/(proc|sys|dev|run|corpgrid)(\/|$)/;

/** The sandbox's supervisor has the same limit as the command. */
export const MIN_STACK_BYTES = 1024 * 1024;

const OwnPath = z.string().refine((path) => path.startsWith('/') && pathProblem(path.slice(1)) === null && !RESERVED_PATH.test(path));

export const Capture = z.object({
  /** What must give the user's answers: the `project` alone, or all but the system folders for a `user`. Absent: everything. */
  scope: z.enum(['project', 'user']).optional(),
  /** With the scope `user`: the client's system, as in `process.platform`. The paths in `variables` mean nothing on another one. */
  platform: z.string().max(20).optional(),
  /** With the scope `user`: the job has captured files outside its working directory. */
  hasOuterFiles: z.literal(true).optional(),
  /** Instead: it has only folders and stand-ins there, which a sandbox without a root may leave out. */
  hasOuterNames: z.literal(true).optional(),
  /** With the scope `user`: a file set with `zoneinfo/NAME` and `locale/NAME/`, for a machine that lacks the user's. */
  settingFiles: z.tuple([ObjectRef.shape.sha256, ObjectRef.shape.size]).optional(),
  /** The client has a standard input that it has not sent, so a shard reports a read of its own. */
  hasUnsentInput: z.literal(true).optional(),
  /** The type of the client's standard input, and so of a shard's. In place of an unsent input, a pipe or a file has NUL bytes. */
  inputType: z.enum(['pipe', 'file', 'terminal']).optional(),
  /** The size of an unsent file. */
  inputBytes: z.number().int().nonnegative().optional(),
  /** The client has a controlling terminal, so a shard can open /dev/tty. */
  hasTerminal: z.literal(true).optional(),
  /** For `cache`: the hash of the files' times if the command reads them, or of their order for a build tool. */
  times: ObjectRef.shape.sha256.optional(),
  /** The command compares times, and on the user's machine no file is from the future. */
  needsClock: z.literal(true).optional(),
  /** The absolute path of the working directory. */
  workdir: OwnPath,
  /** For /etc/passwd. */
  user: z.string().regex(/^[^:\n\0]{1,256}$/),
  home: z.string().regex(/^\/[^:\n\0]*$/),
  /** The soft limit of the stack. Null if there is none. */
  stackBytes: z.number().int().min(MIN_STACK_BYTES).nullable(),
  /** Absent if it is 022. */
  umask: z.number().int().min(0).max(0o777).optional(),
  /** The path through links by which the user's shell has entered `workdir`. */
  enteredPath: OwnPath.optional(),
  /** The user's variables. Without a `scope`, only those that a job's `env` cannot have, such as exported shell functions. */
  variables: z.array(z.tuple([z.string().regex(/^[^=\0]+$/), z.string().regex(/^[^\0]*$/)])).optional(),
  /** The major version of the captured CUDA runtime, in a job with GPUs. */
  cuda: z.number().int().optional(),
  /** The output patterns below `OUTER_OUTPUTS` stand for absolute paths. */
  hasOuterOutputs: z.literal(true).optional(),
});
export type Capture = z.infer<typeof Capture>;

export const InputView = Capture.pick({ hasUnsentInput: true, inputType: true, inputBytes: true, hasTerminal: true });
export type InputView = z.infer<typeof InputView>;

/** Where a sandbox has the working directory, unless it is at the user's own path. */
export const WORK_PATH = '/work';

/** The settings of a job whose shards have nothing of the user's but the project. */
export const PROJECT_SCOPE: Capture = { scope: 'project', workdir: WORK_PATH, user: 'job', home: '/tmp', stackBytes: 8 * MIN_STACK_BYTES };

/** What a shard need not report, and what a file set cannot hold. All paths are absolute. A stored job of version 0.4.0 has no index. */
export const CaptureIndex = z.object({
  /** The folders in which every entry of the user's disk is sent or has a stand-in. */
  complete: z.array(z.string()),
  /** The folders in which that holds for the entries that Python can import. */
  importable: z.array(z.string()),
  /** Paths that the user's disk does not have. */
  absent: z.array(z.string()),
  /** The links whose targets the bundles have in another form, with their real targets. The stand-in of a link has the target `STAND_INS`. */
  links: z.array(z.tuple([z.string(), z.string().regex(/^[^\0]{1,1024}$/)])),
  /** Some stand-ins, by their paths from the working directory or the root, with their sizes, times in ms and modes. A command may ask for those of a secret, which no repair can send. */
  attributes: z
    .array(z.tuple([z.string().regex(/^[^\0]+$/), z.number().int().nonnegative(), z.number().int(), z.number().int()]))
    .optional(),
  /** The ctime of some files and the birth time of some folders, in seconds and nanoseconds. That of a file applies while it has this mtime in ms. */
  changeTimes: z.array(z.tuple([OwnPath, z.int(), z.int(), z.int()])).optional(),
});
export type CaptureIndex = z.infer<typeof CaptureIndex>;

export function captureVariable(capture: Capture): Record<string, string> {
  const fields = Object.entries(capture).filter(([, value]) => value !== undefined);
  // Neither the outer braces nor those in a name may form a placeholder.
  return { [CAPTURE_VARIABLE]: JSON.stringify(fields).replaceAll('{', '\\u007b') };
}

const Pairs = z.array(z.tuple([z.string(), z.unknown()]));

/** An agent needs the view of a job several times for each shard. */
let last: { readonly text: string; readonly view: Capture | undefined } | undefined;

/** Undefined for a job that is compared with no user's disk, such as one from the API or the web UI. */
export function localViewIn(env: Readonly<Record<string, string>> | undefined): Capture | undefined {
  const text = env?.[CAPTURE_VARIABLE];
  if (text === undefined) return undefined;
  if (last?.text !== text) last = { text, view: Capture.safeParse(Object.fromEntries(Pairs.safeParse(parseJson(text)).data ?? [])).data };
  return last.view;
}

export function settingFilesIn(env: Readonly<Record<string, string>> | undefined): ObjectRef | undefined {
  const named = localViewIn(env)?.settingFiles;
  return named && { sha256: named[0], size: named[1] };
}

/** Undefined unless the job brings its own system software. */
export function captureIn(env: Readonly<Record<string, string>> | undefined): Capture | undefined {
  const view = localViewIn(env);
  return view?.scope === undefined ? view : undefined;
}

/** A path in a well-known folder of Linux or macOS, or one of Windows. A value such as `/api/v1` or `\t` is none. */
const SYSTEM_SPECIFIC_PATH =
  /(^|[:;])(~\/|\/(Users|home|root|usr|opt|srv|var|tmp|etc|s?bin|lib\w*|private|Library|System|Applications|Volumes|mnt|media|nix|snap|run)\b|[A-Za-z]:\\|\\\\\w+\\)|^[A-Za-z]:\//;

/** Whether a variable's value has a path outside the project, which means nothing on another operating system. */
export function namesOuterPath(value: string, { workdir }: Capture): boolean {
  const outside = value.split(':').filter((entry) => !`${entry}/`.startsWith(`${workdir}/`));
  return SYSTEM_SPECIFIC_PATH.test(outside.join(':'));
}

/** Whether the job brings files from outside its working directory. Only the full Linux sandbox can mount them. */
export function hasRoot(view: Capture | undefined): boolean {
  return view !== undefined && (view.scope === undefined || (view.scope === 'user' && view.hasOuterFiles === true));
}

/** Whether these sorted entries are a bundle of captured files. That of a plain job may have only stand-ins and the index. */
export function isCapturedRoot([first]: readonly { readonly path: string }[]): boolean {
  return first?.path === CAPTURE_INDEX || [CAPTURED_ROOT, STAND_INS].some((folder) => first?.path.startsWith(`${folder}/`));
}
