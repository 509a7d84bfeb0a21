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
import { moduleFiles, pinnedPackage } from './module-files.ts';
import { encodeWhole } from './values.ts';
import type { WorkersOptions } from './workers.ts';

/**
 * Turns a module and its options into a job whose persistent workers import it, and to which shards are appended while it runs. Both
 * `grid.workers` and deployments use such jobs.
 */

const PROGRAM_FOLDER = '.corpgrid-worker';
const PROGRAM_FILES = {
  'worker.js': './worker.main.ts',
  'values.js': './values.ts',
  'worker-channel.js': './worker-channel.ts',
  'proxy-fetch.js': './proxy-fetch.ts',
};
const DEFAULT_NODE = 'nodejs=26';
const IDLE_SECONDS = 300;
const JOB_FIELDS = 'inputs env secrets network mounts limits resources constraints priority maxParallel copies watch tenant worker'.split(
  ' ',
);
const MODULE_OPTIONS = ['module', 'cwd', 'environment'];

/** The program that imports the user's module in the sandbox. Its first argument is the module's path. */
export interface WorkerProgram {
  /** The program's files, keyed by their paths in PROGRAM_FOLDER. `entry` and each of `args` are such paths too. */
  readonly files: ReadonlyMap<string, Uint8Array>;
  readonly entry: string;
  readonly args: readonly string[];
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
export async function javaScriptOf(file: string): Promise<Uint8Array> {
  if (path.extname(file) === '.js') return readFileSync(file);
  const { compileSource } = await import('#runtime/release/compile-source.ts');
  return Buffer.from(compileSource(readFileSync(file, 'utf8')));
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

/** @throws GridError BAD_REQUEST if the value cannot be cloned */
export function encodeArgument(value: unknown, field: string): Uint8Array {
  try {
    return encodeWhole(value);
  } catch (cause) {
    const fix = 'pass data that structuredClone accepts, and keep functions in the module';
    throw new GridError('BAD_REQUEST', messageOf(cause), { path: field, fix, cause });
  }
}

/** @throws like `packDefinition` */
export async function packWorkers(options: WorkersOptions<string>): Promise<PackedJob> {
  const files = new Map<string, Uint8Array>([
    ['package.json', Buffer.from('{"type":"module"}')],
    ['data', encodeArgument(options?.workerData, 'workerData')],
  ]);
  for (const [name, source] of Object.entries(PROGRAM_FILES))
    files.set(name, await javaScriptOf(fileURLToPath(new URL(source, import.meta.url))));
  const { durable = true } = options ?? {};
  if (typeof durable !== 'boolean') throw new GridError('BAD_SPEC', 'expected true or false', { path: 'durable' });
  const job = await packModule(options, options?.jobName, {
    files,
    entry: 'worker.js',
    args: ['data'],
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
  const bundle = fileSetOf(
    new Map<string, Uint8Array>([
      ...Array.from(files, ([file, bytes]) => [placeOf(file), bytes] as const),
      ...Array.from(program.files, ([name, bytes]) => [own(name), bytes] as const),
    ]),
  );
  const definition = {
    worker: {},
    ...Object.fromEntries(given.filter(([name, value]) => JOB_FIELDS.includes(name) && value !== undefined)),
    name: jobName ?? path.basename(entry),
    run: ['node', own(program.entry), placeOf(entry), ...program.args.map(own)],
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
