import { execFileSync, spawnSync } from 'node:child_process';
import { lstatSync, readdirSync, readFileSync, readlinkSync } from 'node:fs';
import path from 'node:path';

import { expect } from 'vitest';

import { sha256Hex } from '#runtime/identity/digest.ts';
import type { Everyday } from './everyday-programs.ts';
import { writeFiles } from './file-sets.ts';
import type { Grid } from './grid.ts';
import { runCorpgrid } from './run-corpgrid.ts';
import { temporaryFolder } from './temporary-folder.ts';

interface Seen {
  readonly what: string;
  readonly changedAt: bigint;
}

/** The files, links and empty folders below a folder. */
function look(folder: string, prefix = ''): [string, Seen][] {
  return readdirSync(path.join(folder, prefix)).flatMap((entry): [string, Seen][] => {
    const name = prefix + entry;
    const location = path.join(folder, name);
    const stats = lstatSync(location, { bigint: true });
    const seen = (what: string): [string, Seen][] => [[name, { what, changedAt: stats.ctimeNs }]];
    if (/^((shards|receipts)\.json|\.git|\.ninja_\w+)$/.test(name)) return [];
    if (stats.isSymbolicLink()) return seen(`link to ${readlinkSync(location)}`);
    if (stats.isDirectory()) return readdirSync(location).length === 0 ? seen('empty folder') : look(folder, `${name}/`);
    const bytes = readFileSync(location);
    return seen(`${(stats.mode & 0o777n).toString(8)} ${bytes.length > 1000 || bytes.includes(0) ? sha256Hex(bytes) : bytes.toString()}`);
  });
}

/** Runs a program through `corpgrid run` and then locally in the same folder, and compares what the two leave. `cli`: more variables; CLI names its file. */
export async function compareWithLocalRun(grid: Grid, program: Everyday, cli: Record<string, string> = {}): Promise<void> {
  const { files = {}, before = '', run, flags = [], env = {}, told } = program;
  const [folder, out, home] = [await temporaryFolder('everyday'), await temporaryFolder('results'), await temporaryFolder('home')];
  const locale = { LANG: 'C.UTF-8', LC_ALL: '', LC_COLLATE: '', ...('LANG' in env && { LOCPATH: grid.folder }) };
  const shell = { PATH: '/usr/bin:/bin', HOME: home, TZ: 'UTC', ...locale, ...env };
  await writeFiles(folder, files);
  execFileSync('sh', ['-c', before], { cwd: folder, env: shell });
  const script = `exec > .stdout\n${run}`;

  const access = { CORPGRID_URL: grid.url, CORPGRID_KEY: grid.adminKey };
  const args = ['run', ...flags, '--output', '.', '--out', out, '--', 'sh', '-c', script];
  const { code, stderr } = await runCorpgrid(args, { ...shell, ...access, ...cli }, folder, cli['CLI']);
  const remote = { code, files: Object.fromEntries(look(out).map(([name, { what }]) => [name, what])) };

  const earlier = new Map(look(folder));
  const { status } = spawnSync('sh', ['-c', script], { cwd: folder, env: shell });
  const written = look(folder).filter(([name, { changedAt }]) => earlier.get(name)?.changedAt !== changedAt);
  const local = { code: status, files: Object.fromEntries(written.map(([name, { what }]) => [name, what])) };

  if (told === undefined) {
    expect(remote, stderr).toEqual({ ...local, code: 0 });
    expect([status, stderr]).toEqual([0, expect.not.stringMatching(/^ *(corpgrid: )?warning:/m)]);
  } else {
    expect(remote).not.toEqual(local);
    expect(stderr).toMatch(told);
  }
}
