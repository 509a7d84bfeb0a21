import { createHash } from 'node:crypto';
import { globSync, readFileSync } from 'node:fs';
import path from 'node:path';
import { crc32 } from 'node:zlib';

import { parse } from 'smol-toml';
import { z } from 'zod';

import { ROOT, version as currentVersion } from '#runtime/programs/locations.js';

/** Packs the Python client as a wheel. The client is pure Python, so the coordinator needs no Python for that. */

const Manifest = z.object({
  project: z.object({
    name: z.string(),
    description: z.string(),
    'requires-python': z.string(),
    dependencies: z.array(z.string()),
    classifiers: z.array(z.string()),
  }),
});

const TAG = 'py3-none-any';

/** Users' requirements name the wheels of these versions. Each gets today's client, with the version that pip expects from its name. */
export const EARLIER_VERSIONS = ['0.1.0', '0.2.0', '0.3.0', '0.4.0'];

export interface Wheel {
  /** pip takes the package's name and version from the name of the file. */
  readonly name: string;
  readonly bytes: Buffer;
}

/** Equal sources give equal bytes. */
export function packPythonWheel(version = currentVersion()): Wheel {
  const folder = path.join(ROOT, 'sdk', 'python');
  const { project } = Manifest.parse(parse(readFileSync(path.join(folder, 'pyproject.toml'), 'utf8')));
  const source = path.join(folder, 'src');
  const names = globSync(['**/*.py', '**/*.json', '**/py.typed'], { cwd: source }).map((name) => name.replaceAll(path.sep, '/'));
  const files = new Map(names.sort().map((name): [string, Buffer] => [name, readFileSync(path.join(source, name))]));
  const stem = `${project.name}-${version}`;
  const addInfo = (name: string, lines: readonly string[]) => files.set(`${stem}.dist-info/${name}`, Buffer.from(`${lines.join('\n')}\n`));
  addInfo('METADATA', [
    'Metadata-Version: 2.1',
    `Name: ${project.name}`,
    `Version: ${version}`,
    `Summary: ${project.description}`,
    `Requires-Python: ${project['requires-python']}`,
    ...project.classifiers.map((each) => `Classifier: ${each}`),
    ...project.dependencies.map((each) => `Requires-Dist: ${each}`),
  ]);
  addInfo('WHEEL', ['Wheel-Version: 1.0', 'Generator: corpgrid', 'Root-Is-Purelib: true', `Tag: ${TAG}`]);
  const records = Array.from(
    files,
    ([name, data]) => `${name},sha256=${createHash('sha256').update(data).digest('base64url')},${data.length}`,
  );
  addInfo('RECORD', [...records, `${stem}.dist-info/RECORD,,`]);
  return { name: `${stem}-${TAG}.whl`, bytes: zip(files) };
}

/** Little-endian numbers of two and of four bytes. */
const short = (...values: number[]): Buffer => Buffer.from(values.flatMap((value) => [value & 0xff, value >>> 8]));
const long = (...values: number[]): Buffer => short(...values.flatMap((value) => [value & 0xffff, value >>> 16]));

const ZIP = { file: 0x04034b50, entry: 0x02014b50, end: 0x06054b50, version: 20, madeOnUnix: 0x0314, utf8: 0x0800, firstDay: 0x21 };
const REGULAR_FILE = 0o100644;

/** A ZIP archive without compression, for a few small files. */
function zip(files: ReadonlyMap<string, Buffer>): Buffer {
  const contents: Buffer[] = [];
  const entries: Buffer[] = [];
  let offset = 0;
  for (const [text, data] of files) {
    const name = Buffer.from(text);
    const header = [short(ZIP.version, ZIP.utf8, 0, 0, ZIP.firstDay), long(crc32(data), data.length, data.length), short(name.length, 0)];
    entries.push(long(ZIP.entry), short(ZIP.madeOnUnix), ...header, short(0, 0, 0, 0, REGULAR_FILE), long(offset), name);
    const file = Buffer.concat([long(ZIP.file), ...header, name, data]);
    contents.push(file);
    offset += file.length;
  }
  const directory = Buffer.concat(entries);
  return Buffer.concat([
    ...contents,
    directory,
    long(ZIP.end),
    short(0, 0, files.size, files.size),
    long(directory.length, offset),
    short(0),
  ]);
}
