import { z } from 'zod';

import { Capture, InputView, localViewIn } from '#contract/environments/capture.ts';
import type { FileWork } from '#contract/jobs/job-file.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import { ifPossible } from '#runtime/errors.ts';
import { path, realpathSync } from '#runtime/files/file-platform.ts';

import { captureObstacle } from './capture-obstacle.ts';
import { pathBelow, placeOf } from './find-inputs.ts';
import { isLeftToCheck, leftOutLines, TOOL_FILE } from './left-out.ts';
import type { Packing } from './packing.ts';
import { type FoundFile, isFolder } from './walk-files.ts';

/**
 * Where a job's files came from. It stays on this machine, for the comparison with what the job's shards missed. Local paths are absolute.
 */
export const JobOrigin = z.object({
  /** The folder that stands for the working directory, and the one that the job's paths start from. */
  root: z.string(),
  folder: z.string(),
  /** The paths in a shard's working directory of the shared inputs, and of the shards' own files. */
  inputs: z.array(z.string()),
  shardFiles: z.array(z.string()),
  /** For each input that is not at the same path below `root`: its path in a shard, and its local path. */
  moved: z.array(z.tuple([z.string(), z.string()])),
  outFolders: z.array(z.string()),
  /** The shared inputs and the folders of outputs in the project that are links or behind one, and of which a shard has copies. */
  copies: z.array(z.string()).optional(),
  /** The shards lack the names of the earlier downloads, although they take the project's listing for complete. */
  hidesDownloads: z.literal(true).optional(),
  /** The lines about what was not sent, for shards that could not be checked. */
  leftOut: z.array(z.string()).optional(),
  /** The user has said that the shards get no working directory, or one from an archive. */
  isBare: z.boolean(),
  /** Where the shards' programs come from. Packages are added to those of the machine. */
  software: z.enum(['machine', 'packages', 'image', 'brought']),
  /** The job names its environment. `npm`: that has the Node packages. */
  declares: z.enum(['npm', 'other']).optional(),
  /** The text of the command, which may name variables and Python modules. */
  command: z.string().optional(),
  /** Each shard has its own file, which no placeholder names. */
  needsOwnFile: z.boolean().optional(),
  /** As in `Capture`. Absent for a captured job. */
  scope: Capture.shape.scope,
  /** A repair has sent system software, so the system folders count too. */
  hasSystem: z.boolean().optional(),
  /** The folders of the active environment, in whose place the shards have a built one. */
  replaced: z.array(z.string()).optional(),
  /** As in `PackedEnvironment`. The dynamic loader may try these paths before it finds the copies. */
  movedLibraries: z.array(z.string()).readonly().optional(),
  /** The job's `exclude`. */
  exclude: z.array(z.string()).optional(),
  /** The links that a repair or a capture has sent. Behind them `exclude` applies too, and behind one of the project a secret counts. */
  outerLinks: z.array(z.string()).optional(),
  /** The `linkedFolderOf` each such link of the project, and of those that lead to the shards' files. */
  linkedFolders: z.array(z.string()).optional(),
  /** The names of the user's variables that a command may need, but that its shards do not get. */
  withheldVariables: z.array(z.string()).optional(),
  /** As in `Packing`. */
  inputVariables: z.array(z.string()).optional(),
  /** For a job that no trial can repair: the entries of `PYTHONPATH` in system folders, where a shard can get no names. */
  unsentPythonPaths: z.array(z.string()).optional(),
  /** The user's `TMPDIR`, in whose place the shards have /tmp. */
  ownTmp: z.string().optional(),
  /** The name of its list in the client's cache. */
  captureList: z.string().optional(),
  /** The run applies its changes, which can delete only files that were sent. */
  applies: z.literal(true).optional(),
  /** The job has `watch: false`. */
  isUnwatched: z.literal(true).optional(),
  /** The job has too many files to keep their modification times. */
  lacksTimes: z.literal(true).optional(),
  /** Whether the job could be submitted with `capture`. */
  mayCapture: z.boolean().optional(),
  /** The client's standard input has had no data, like that of the shards. A `silent` one was still open. */
  emptyInput: z.enum(['empty', 'silent']).optional(),
  /** What is needed to pack the job again. The variables are those that were sent. */
  recipe: z
    .object({
      job: z.unknown(),
      options: z.object({
        variables: z.record(z.string(), z.string()),
        outFolders: z.array(z.string()),
        startsLikeUser: z.boolean(),
        jobFile: z.string().optional(),
        inputView: InputView.optional(),
      }),
      packedAt: z.number(),
    })
    .optional(),
  /** Wall clock, ms. */
  packedAt: z.number(),
});
export type JobOrigin = z.infer<typeof JobOrigin>;

/** The paths in a shard of the inputs that are elsewhere than at that path in the project. `--apply` cannot change them. */
export function outerInputsOf({ moved }: JobOrigin): Set<string> {
  return new Set(moved.map(([name]) => name));
}

/** The placeholders and variables that tell a shard which file is its own. */
const OWN_FILE = /(?<!\$)\{(file|name|stem|dir|shard)\}|CORPGRID_(FILE|NAME|STEM|DIR|SHARD)\b/i;

function softwareOf({ environment, builtEnvironment }: JobSpec): JobOrigin['software'] {
  if (environment === undefined) return builtEnvironment === undefined ? 'machine' : 'brought';
  return 'image' in environment && environment.image !== undefined ? 'image' : 'packages';
}

export function originOf(packing: Packing, job: FileWork, shardFiles: readonly FoundFile[], spec: JobSpec): JobOrigin {
  const { workdir, inputs = [], environment } = job;
  const { folder, written, startedAt } = packing;
  const given = path.resolve(folder, typeof workdir === 'string' ? workdir : '.');
  const root = isFolder(given) ? given : folder;
  const command = [job.run].flat().join(' ');
  const shared = inputs.map((name) => path.resolve(folder, name)).map((location) => ({ path: placeOf(packing, location), location }));
  const isLinked = (name: string, location: string): boolean =>
    packing.options.startsLikeUser === true &&
    pathBelow(folder, location) === name &&
    (ifPossible(() => realpathSync(location)) ?? location) !== location;
  return {
    root,
    folder,
    inputs: shared.map((file) => file.path),
    shardFiles: shardFiles.map((file) => file.path),
    moved: [...shared, ...new Set(shardFiles)]
      .filter((file) => file.location !== path.join(root, file.path))
      .map((file) => [file.path, file.location]),
    copies: shared.flatMap(({ path: name, location }) => (isLinked(name, location) ? name : [])).concat(packing.linkedOutputs),
    outFolders: [...written.keys()],
    leftOut: leftOutLines(packing.leftOut.filter((each) => isLeftToCheck(each) && !TOOL_FILE.test(each.path))),
    isBare: workdir === false || root !== given,
    software: softwareOf(spec),
    scope: localViewIn(spec.env)?.scope,
    exclude: job.exclude,
    declares: environment && environment.capture !== true ? (environment.npm === undefined ? 'other' : 'npm') : undefined,
    command,
    inputVariables: [...packing.inputVariables],
    needsOwnFile: shardFiles.length > 0 && !OWN_FILE.test([command, ...Object.values(job.env ?? {})].join(' ')),
    mayCapture:
      root === given &&
      captureObstacle(packing, job) === undefined &&
      (!environment || (environment.bring ?? environment.capture) !== undefined),
    ...(spec.watch === false && { isUnwatched: true }),
    ...(packing.options.productsIn !== undefined && { applies: true }),
    packedAt: startedAt,
  };
}
