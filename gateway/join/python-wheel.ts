import { createHash } from 'node:crypto';
import { globSync, readFileSync } from 'node:fs';
import path from 'node:path';
import { buffer } from 'node:stream/consumers';

import { makeZip } from 'client-zip';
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
export const EARLIER_VERSIONS = ['0.1.0', '0.2.0', '0.3.0', '0.4.0', '0.5.0'];

export interface Wheel {
  /** pip takes the package's name and version from the name of the file. */
  readonly name: string;
  readonly bytes: Buffer;
}

/** Equal sources give equal bytes. */
export async function packPythonWheel(version = currentVersion()): Promise<Wheel> {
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
  // ZIP stores local time, so this gives the same bytes in every time zone.
  const lastModified = new Date(1980, 0, 1, 12);
  const entries = Array.from(files, ([name, input]) => ({ name, input, lastModified, mode: 0o644 }));
  return { name: `${stem}-${TAG}.whl`, bytes: await buffer(makeZip(entries)) };
}
