import { randomUUID } from 'node:crypto';
import { readFileSync, realpathSync, statSync } from 'node:fs';
import path from 'node:path';
import { fileURLToPath } from 'node:url';

import { GridError, messageOf } from '#runtime/errors.ts';
import { encodeListing, sortEntries } from '#runtime/files/file-set.ts';
import { refuseUrl } from '#runtime/files/local-path.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';

import { packDefinition, type PackedJob } from '../client/pack-job.ts';
import { bytesObject, type PackedObject } from '../client/pack/packed-object.ts';
import { textAt } from '../client/problem.ts';
import { encodeExactly } from '../deployments/exact-values.ts';
import { moduleFiles, pinnedPackage } from './module-files.ts';
import type { WorkersOptions } from './workers.ts';

/**
 * Turns a module and its options into a job whose persistent workers import it, and to which shards are appended while it runs. Both
 * `grid.workers` and deployments use such jobs.
 */

const PROGRAM_FOLDER = '.corpgrid-worker';
const ROOT = realpathSync(fileURLToPath(new URL('../..', import.meta.url)));
const MANIFEST = { type: 'module', imports: { '#runtime/*': './runtime/*', '#contract/*': './contract/*' } };
const DEFAULT_NODE = 'nodejs=26';
const IDLE_SECONDS = 300;
const JOB_FIELDS = 'inputs env secrets network mounts limits resources constraints priority maxParallel copies watch tenant worker'.split(
  ' ',
);
const MODULE_OPTIONS = ['module', 'cwd', 'environment'];

/** The program that imports the user's module in the sandbox. Its first argument is the module's path. */
export interface WorkerProgram {
  /** Its entry point among CorpGrid's files, which is packed with those that it imports. */
  readonly main: URL;
  /** Further files by their names. The program gets their paths as arguments. */
  readonly data?: Readonly<Record<string, Uint8Array>>;
  /** The names of the options that the user may pass besides MODULE_OPTIONS and JOB_FIELDS. */
  readonly options: readonly string[];
  /** An npm package that the program supplies to the module, and that is therefore left out of the environment. */
  readonly provides?: string;
}

const slashed = (file: string): string => file.split(path.sep).join('/');

function isInside(folder: string, file: string): boolean {
  const relative = path.relative(folder, file);
  return relative.split(path.sep)[0] !== '..' && !path.isAbsolute(relative);
}

function findModule(module: unknown, cwd: string): string {
  const fix = "name a file, as in { module: './square.js' } or { module: new URL('./square.js', import.meta.url) }";
  if (typeof module !== 'string' && !(module instanceof URL))
    throw new GridError('BAD_SPEC', 'expected a path or a URL', { path: 'module', fix });
  try {
    const file = realpathSync(String(module).startsWith('file:') ? fileURLToPath(module) : path.resolve(cwd, String(module)));
    if (!statSync(file).isFile()) throw new Error(`${file} is not a file`);
    return file;
  } catch (cause) {
    throw new GridError('NOT_FOUND', `the module cannot be read: ${messageOf(cause)}`, { path: 'module', fix, cause });
  }
}

/** Where each file is in the working directory: at its path from `cwd`, unless one of them is outside that. */
function placeIn(cwd: string, files: readonly string[]): (file: string) => string {
  const hasAll = (folder: string): boolean => files.every((file) => isInside(folder, file));
  let root = hasAll(cwd) ? cwd : path.dirname(files[0] ?? '');
  while (!hasAll(root) && root !== path.dirname(root)) root = path.dirname(root);
  return (file) => (root === cwd ? '' : '.corpgrid-module/') + slashed(path.relative(root, file));
}

/** A clone of CorpGrid has TypeScript, which the job's Node may be unable to run. */
async function javaScriptOf(file: string): Promise<Uint8Array> {
  if (path.extname(file) === '.js') return readFileSync(file);
  const { compileSource } = await import('#runtime/release/compile-source.ts');
  return Buffer.from(compileSource(readFileSync(file, 'utf8')));
}

const placeInProgram = (file: string): string => slashed(path.relative(ROOT, file)).replace(/\.ts$/, '.js');

/** By their paths in PROGRAM_FOLDER. */
async function programFiles(main: string): Promise<Map<string, Uint8Array>> {
  const files = new Map<string, Uint8Array>([['package.json', Buffer.from(JSON.stringify(MANIFEST))]]);
  for (const file of moduleFiles(main).files.keys()) if (!file.endsWith('.json')) files.set(placeInProgram(file), await javaScriptOf(file));
  return files;
}

function fileSetOf(files: ReadonlyMap<string, Uint8Array>): PackedObject {
  const entries = sortEntries(
    Array.from(files, ([name, bytes]) => ({
      type: 'file' as const,
      path: name,
      size: bytes.length,
      sha256: sha256Hex(bytes),
      executable: false,
    })),
  );
  return bytesObject(Buffer.concat([encodeListing(entries), ...entries.flatMap((entry) => files.get(entry.path) ?? [])]));
}

/** The job's own environment, with the imported packages unless it names its npm packages or all its contents. */
function environmentOf(given: WorkersOptions<string>['environment'], packages: ReadonlyMap<string, string>): unknown {
  if (given === false || (given?.npm ?? given?.image ?? given?.lock ?? given?.bring) !== undefined) return given;
  if (packages.size > 0) return { ...given, npm: Array.from(packages, ([name, importer]) => pinnedPackage(name, importer)).sort() };
  const conda = [given?.conda ?? []].flat();
  return { ...given, conda: /\bnodejs\b/.test(JSON.stringify(conda)) ? conda : [...conda, DEFAULT_NODE] };
}

/** @throws GridError BAD_REQUEST if the value would not arrive exactly */
export function encodeArgument(value: unknown, field: string): Uint8Array {
  try {
    return encodeExactly(value, field);
  } catch (cause) {
    const fix = 'keep functions and classes in the module';
    throw new GridError('BAD_REQUEST', messageOf(cause), { path: textAt(cause, 'path') ?? field, fix, cause });
  }
}

/** @throws like `packDefinition` */
export async function packWorkers(options: WorkersOptions<string>): Promise<PackedJob> {
  const { durable = true } = options ?? {};
  if (typeof durable !== 'boolean') throw new GridError('BAD_SPEC', 'expected true or false', { path: 'durable' });
  const job = await packModule(options, options?.jobName, {
    main: new URL('./worker.main.ts', import.meta.url),
    data: { data: encodeArgument(options?.workerData, 'workerData') },
    options: ['name', 'jobName', 'workerData', 'output', 'durable'],
  });
  // With `open.calls`, calls go straight to leased workers and are not stored. `emptyInput` is an input that holds no call.
  return durable ? job : { ...job, spec: { ...job.spec, open: { idleSeconds: IDLE_SECONDS, calls: { emptyInput: '' } } } };
}

/** @param jobName default: the name of the module's file. @throws like `packDefinition` */
export async function packModule(options: WorkersOptions<string>, jobName: string | undefined, program: WorkerProgram): Promise<PackedJob> {
  const given = Object.entries(options ?? {});
  const known = [...MODULE_OPTIONS, ...program.options, ...JOB_FIELDS];
  const [unknown] = given.find(([name]) => !known.includes(name)) ?? [];
  if (unknown !== undefined) throw new GridError('BAD_SPEC', 'there is no such option', { path: unknown, fix: `use ${known.join(', ')}` });
  if (!String(options?.module).startsWith('file:')) refuseUrl(String(options?.module), 'module');
  const entry = findModule(options?.module, options?.cwd ?? '.');
  const { cwd = '.' } = options;
  const { files, packages } = moduleFiles(entry);
  const placeOf = placeIn(statSync(cwd, { throwIfNoEntry: false }) ? realpathSync(cwd) : path.dirname(entry), [...files.keys()]);
  const own = (name: string): string => `${PROGRAM_FOLDER}/${name}`;
  const { data = {} } = program;
  const main = realpathSync(fileURLToPath(program.main));
  const bundle = fileSetOf(
    new Map<string, Uint8Array>([
      ...Array.from(files, ([file, bytes]) => [placeOf(file), bytes] as const),
      ...[...(await programFiles(main)), ...Object.entries(data)].map(([name, bytes]) => [own(name), bytes] as const),
    ]),
  );
  const definition = {
    worker: {},
    ...Object.fromEntries(given.filter(([name, value]) => JOB_FIELDS.includes(name) && value !== undefined)),
    name: jobName ?? path.basename(entry),
    run: ['node', own(placeInProgram(main)), placeOf(entry), ...Object.keys(data).map(own)],
    workdir: false,
    environment: environmentOf(options.environment, new Map([...packages].filter(([name]) => name !== program.provides))),
  };
  const job = await packDefinition(definition, cwd, randomUUID());
  const bundles = [{ object: bundle.ref }, ...(job.spec.bundles ?? [])];
  const spec = {
    ...job.spec,
    bundles,
    fileRoles: undefined,
    shards: { appended: true as const },
    open: { idleSeconds: IDLE_SECONDS },
  };
  return { ...job, spec, objects: [bundle, ...job.objects] };
}
