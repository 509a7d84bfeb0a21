import { randomUUID } from 'node:crypto';
import { readFileSync, realpathSync, statSync } from 'node:fs';
import path from 'node:path';
import { fileURLToPath } from 'node:url';

import { GridError, messageOf } from '#runtime/errors.ts';
import { encodeListing, sortEntries } from '#runtime/files/file-set.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';

import { packDefinition, type PackedJob } from '../client/pack-job.ts';
import { bytesObject, type PackedObject } from '../client/pack/packed-object.ts';
import { moduleFiles, pinnedPackage } from './module-files.ts';
import { encode } from './values.ts';
import type { WorkersOptions } from './workers.ts';

/** Turns the options of `grid.workers` into an open job whose command is worker.main.ts. */

const OWN_FOLDER = '.corpgrid-worker';
const PROGRAM = fileURLToPath(new URL('./worker.main.ts', import.meta.url));
const PROGRAM_IMPORT = fileURLToPath(new URL('./values.ts', import.meta.url));
const DEFAULT_NODE = 'nodejs=24';
const JOB_FIELDS = 'inputs env secrets network mounts limits resources constraints priority maxParallel tenant worker'.split(' ');
const OTHER_OPTIONS = ['module', 'cwd', 'name', 'jobName', 'workerData', 'environment', 'output'];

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
  if (given === false || (given?.npm ?? given?.image ?? given?.lock) !== undefined) return given;
  if (packages.size > 0) return { ...given, npm: Array.from(packages, ([name, importer]) => pinnedPackage(name, importer)).sort() };
  const conda = [given?.conda ?? []].flat();
  return { ...given, conda: /\bnodejs\b/.test(JSON.stringify(conda)) ? conda : [...conda, DEFAULT_NODE] };
}

/** @throws GridError BAD_REQUEST if the value cannot be cloned */
export function encodeArgument(value: unknown, field: string): Uint8Array {
  try {
    return encode(value);
  } catch (cause) {
    const fix = 'pass data that structuredClone accepts, and keep functions in the module';
    throw new GridError('BAD_REQUEST', messageOf(cause), { path: field, fix, cause });
  }
}

/** @throws like `packDefinition` */
export async function packWorkers(options: WorkersOptions<string>): Promise<PackedJob> {
  const given = Object.entries(options ?? {});
  const [unknown] = given.find(([name]) => !JOB_FIELDS.includes(name) && !OTHER_OPTIONS.includes(name)) ?? [];
  if (unknown !== undefined) {
    throw new GridError('BAD_SPEC', 'there is no such option', {
      path: unknown,
      fix: `use ${[...OTHER_OPTIONS, ...JOB_FIELDS].join(', ')}`,
    });
  }
  const entry = findModule(options?.module, options?.cwd ?? '.');
  const { cwd = '.', jobName = path.basename(entry), workerData } = options;
  const { files, packages } = moduleFiles(entry);
  const placeOf = placeIn(statSync(cwd, { throwIfNoEntry: false }) ? realpathSync(cwd) : path.dirname(entry), [...files.keys()]);
  const own = (name: string): string => `${OWN_FOLDER}/${name}`;
  const bundle = fileSetOf(
    new Map<string, Uint8Array>([
      ...Array.from(files, ([file, bytes]) => [placeOf(file), bytes] as const),
      [own('worker.js'), await javaScriptOf(PROGRAM)],
      [own('values.js'), await javaScriptOf(PROGRAM_IMPORT)],
      [own('package.json'), Buffer.from('{"type":"module"}')],
      [own('data'), encodeArgument(workerData, 'workerData')],
    ]),
  );
  const command = ['node', own('worker.js')];
  const definition = {
    worker: {},
    ...Object.fromEntries(given.filter(([name, value]) => JOB_FIELDS.includes(name) && value !== undefined)),
    name: jobName,
    // The packer would warn that the module is not among the files that it sends.
    run: command,
    workdir: false,
    environment: environmentOf(options.environment, packages),
  };
  const job = await packDefinition(definition, cwd, randomUUID());
  const run = [...command, placeOf(entry), own('data')];
  const bundles = [{ object: bundle.ref }, ...(job.spec.bundles ?? [])];
  const spec = { ...job.spec, run, bundles, shards: { appended: true as const }, open: { idleSeconds: 300 } };
  return { ...job, spec, objects: [bundle, ...job.objects] };
}
