import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { promisify } from 'node:util';
import { gzipSync } from 'node:zlib';

import { ROOT } from '#runtime/programs/locations.js';
import { agentPackageContents } from '#runtime/release/package-files.ts';

import { nodeFiles } from './node-files.ts';

/** Builds the Debian package from the agent package that the join line installs, Node, and the files in deploy/debian. */

export const ARCHITECTURES = { amd64: 'x64', arm64: 'arm64' } as const;

export interface DebOptions {
  readonly version: string;
  readonly architecture: keyof typeof ARCHITECTURES;
  /** `Name <address>`. */
  readonly maintainer: string;
  /** The time of all files, so that equal sources give equal bytes. */
  readonly date: Date;
  readonly outputFolder: string;
}

const LIB = 'usr/lib/corpgrid-agent';
const DOC = 'usr/share/doc/corpgrid-agent';
const UNITS = ['corpgrid-agent.service', 'corpgrid-agent-control.socket', 'corpgrid-agent-control.service', 'corpgrid.slice'];

/** The files of deploy/debian, by their paths in the package. */
const PLACES: Readonly<Record<string, string>> = {
  ...Object.fromEntries(['preinst', 'postinst', 'prerm', 'postrm'].map((name) => [`DEBIAN/${name}`, name])),
  ...Object.fromEntries(UNITS.map((name) => [`lib/systemd/system/${name}`, name])),
  'usr/bin/corpgrid': 'corpgrid',
  [`${LIB}/prepare`]: 'prepare',
  [`${DOC}/copyright`]: 'copyright',
  'usr/share/corpgrid-agent/agent.conf': 'agent.conf',
  'usr/share/corpgrid-agent/apparmor-profile': 'apparmor-profile',
  'usr/share/polkit-1/rules.d/60-corpgrid-agent.rules': 'polkit.rules',
  'usr/share/lintian/overrides/corpgrid-agent': 'lintian-overrides',
};

const source = (name: string): Promise<Buffer> => readFile(path.join(ROOT, 'deploy', 'debian', name));

async function packageFiles({ version, architecture, maintainer, date }: DebOptions): Promise<Map<string, Buffer>> {
  const cpu = ARCHITECTURES[architecture];
  // No release of Debian or Ubuntu has Node 26.
  const files = await nodeFiles('linux', cpu, { 'package/bin/node': `${LIB}/node/bin/node`, 'package/LICENSE': `${DOC}/copyright.node` });
  const agent = await agentPackageContents((message) => console.warn(message));
  for (const [name, bytes] of agent.files) {
    if (!name.endsWith('/koffi.node') || name.includes(`/linux_${cpu}/`)) files.set(`${LIB}/${name}`, bytes);
  }
  for (const [place, name] of Object.entries(PLACES)) files.set(place, await source(name));
  const signature = ` -- ${maintainer}  ${date.toUTCString().replace('GMT', '+0000')}`;
  const changelog = `corpgrid-agent (${version}) stable; urgency=medium\n\n  * The agent of CorpGrid ${version}.\n\n${signature}\n`;
  files.set(`${DOC}/changelog${version.includes('-') ? '.Debian' : ''}.gz`, gzipSync(changelog, { level: 9 }));

  const installed = [...files].filter(([name]) => !name.startsWith('DEBIAN/'));
  const sums = installed.map(([name, bytes]) => `${createHash('md5').update(bytes).digest('hex')}  ${name}\n`);
  files.set('DEBIAN/md5sums', Buffer.from(sums.sort().join('')));
  const installedKiB = installed.reduce((sum, [, bytes]) => sum + Math.ceil(bytes.length / 1024), 0);
  const values: Record<string, string> = { version, architecture, maintainer, installedKiB: String(installedKiB) };
  const control = (await source('control')).toString().replaceAll(/\{\{(\w+)\}\}/g, (_, key: string) => values[key] ?? '');
  return files.set('DEBIAN/control', Buffer.from(control));
}

/** Returns the path of the package. It needs `dpkg-deb`, but not root. */
export async function buildDeb(options: DebOptions): Promise<string> {
  const { version, architecture, date, outputFolder } = options;
  const output = path.resolve(outputFolder, `corpgrid-agent_${version}_${architecture}.deb`);
  const files = await packageFiles(options);
  const staging = await mkdtemp(path.join(tmpdir(), 'corpgrid-deb-'));
  const mask = process.umask(0o022);
  try {
    for (const [name, bytes] of files) {
      const file = path.join(staging, 'root', name);
      const isProgram = name === `${LIB}/node/bin/node` || (name in PLACES && bytes.toString('latin1', 0, 2) === '#!');
      await mkdir(path.dirname(file), { recursive: true });
      await writeFile(file, bytes, { mode: isProgram ? 0o755 : 0o644 });
    }
    await mkdir(outputFolder, { recursive: true });
    const env = { ...process.env, SOURCE_DATE_EPOCH: String(Math.floor(date.getTime() / 1_000)) };
    await promisify(execFile)('dpkg-deb', ['--root-owner-group', '-Zgzip', '-z6', '--build', path.join(staging, 'root'), output], { env });
  } finally {
    process.umask(mask);
    await rm(staging, { recursive: true, force: true });
  }
  return output;
}
