import { execFileSync } from 'node:child_process';
import { chmodSync, cpSync, existsSync, lstatSync, readdirSync, readFileSync, readlinkSync } from 'node:fs';
import path from 'node:path';

import { expect } from 'vitest';

import { seededRandom } from '#runtime/simulation/random.ts';

import type { Grid } from './grid.ts';
import { temporaryFolder } from './temporary-folder.ts';
import { userFolder } from './user-folder.ts';

/** Generated shell programs that change a project, and the comparison of their runs on a grid with the local loop. */

const ITEMS = ['in/a', 'in/x/b', 'in/x/y/c'];
const SHARED = ['top', 'lib/mid', 'lib/deep/low'];
const PROJECT = Object.fromEntries([...ITEMS.map((item) => `${item}.item`), ...SHARED].map((name) => [name, `${name}\n`]));
const MODES = [0o644, 0o600, 0o600, 0o640, 0o664, 0o700, 0o755];
const FOLDERS = ['', 'in/x/', 'lib/deep/', 'new/', 'new/er/still/'];

/** The mode and contents of each file, the target of each link, and the mode of each folder. `results` is left out. */
function treeOf(root: string, below = ''): Record<string, string> {
  const tree: Record<string, string> = {};
  for (const name of readdirSync(path.join(root, below)).map((each) => below + each)) {
    if (name === 'results') continue;
    const location = path.join(root, name);
    const stats = lstatSync(location);
    const mode = (stats.mode & 0o777).toString(8);
    if (stats.isDirectory()) Object.assign(tree, { [name]: `folder ${mode}` }, treeOf(root, `${name}/`));
    else tree[name] = stats.isFile() ? `file ${mode} ${readFileSync(location, 'utf8')}` : `link ${readlinkSync(location)}`;
  }
  return tree;
}

/** The commands of one shard. It never reads what another one writes, because no run could notice that. */
function stepsOf(random: () => number, item: string, tag: string, present: readonly string[]): string[] {
  const pick = <T>(list: readonly T[]): T => list[Math.floor(random() * list.length)] as T;
  const inputs = [item, ...SHARED.filter((name) => present.includes(name) && random() < 0.2)];
  const created: string[] = [];
  const touched = new Set<string>();
  let count = 0;
  const newPath = (): string => `${pick(FOLDERS)}${tag}-${(count += 1)}`;
  const inFolder = (name: string, command: string): string => `mkdir -p ${path.dirname(name)}; ${command}`;
  /** In the local loop, an earlier shard may have removed the input. */
  function withFile(change: (name: string) => string, removes = false): string {
    const name = pick([...inputs.filter((each) => !removes || !touched.has(each)), ...(removes ? [] : created)]) as string | undefined;
    if (name === undefined) return 'true';
    touched.add(name);
    if (removes) inputs.splice(inputs.indexOf(name), 1);
    return `if [ -e ${name} ]; then ${change(name)}; fi`;
  }
  function create(name: string): string {
    created.push(name);
    return inFolder(name, `echo ${tag} > ${name}`);
  }
  const steps = [
    () => `echo printed by ${tag}`,
    () => create(newPath()),
    () => create(newPath()),
    () => (random() < 0.3 ? `echo line >> ${tag.split('-')[0]}.log` : `mkdir -p ${pick(['', '-m 700 '])}${newPath()}`),
    () => withFile((name) => `echo ${tag} >> ${name}`),
    () => withFile((name) => `chmod ${pick(['u+x', 'go-rwx'])} ${name}`),
    () => withFile((name) => `rm ${name}`, true),
    () => withFile((name, to = newPath()) => inFolder(to, `mv ${name} ${to}`), true),
    (target = newPath(), link = newPath()) =>
      `${create(target)}; ${inFolder(link, `ln -s ${path.relative(path.dirname(link), target)} ${link}`)}`,
  ];
  // Their outcome depends on the input's mode, which no other shard changes.
  const ofMode = [
    `chmod 644 ${item}`,
    `chmod +x ${item}`,
    `cp -p ${item} ${tag}-copy`,
    `cp -p ${item} ${tag}-copy; echo >> ${tag}-copy; rm ${item}`,
  ];
  return [pick(ofMode), ...Array.from({ length: 2 + Math.floor(random() * 5) }, () => pick(steps)())];
}

function programFor(random: () => number, run: string, folder: string): { items: string[]; command: string[] } {
  const present = Object.keys(treeOf(folder));
  const items = present.filter((name) => name.endsWith('.item')).sort();
  const cases = items.map((item, n) => `if [ $0 = ${item} ]; then ${stepsOf(random, item, `${run}-${n}`, present).join('; ')}; fi`);
  return { items, command: ['-ec', cases.join('\n')] };
}

async function projectFor(grid: Grid, random: () => number): ReturnType<typeof userFolder> {
  const project = await userFolder(grid, PROJECT);
  for (const name of Object.keys(PROJECT)) chmodSync(path.join(project.folder, name), MODES[Math.floor(random() * MODES.length)] ?? 0o644);
  return project;
}

async function copyOf(folder: string): Promise<string> {
  const copy = await temporaryFolder('local');
  cpSync(folder, copy, { recursive: true, verbatimSymlinks: true });
  return copy;
}

const runHere = (folder: string, command: readonly string[], item: string): string =>
  execFileSync('sh', ['-c', 'umask 022; exec sh "$@"', 'sh', ...command, item], { cwd: folder, encoding: 'utf8' });

/** With `--apply`, the project equals that of the local loop after each of two runs, or the run reports a conflict between shards. */
export async function checkAppliedRuns(grid: Grid, seed: number): Promise<void> {
  const random = seededRandom(seed);
  const { folder, corpgrid } = await projectFor(grid, random);
  const local = await copyOf(folder);
  for (const run of ['first', 'second']) {
    const { items, command } = programFor(random, run, folder);
    if (items.length === 0) return;
    const printed = items.map((item) => runHere(local, command, item)).join('');
    const { code, stdout, stderr } = await corpgrid('run', '--each', '**/*.item', '--apply', '--', 'sh', ...command, '{file}');
    const context = `${command[1]}\n${stderr}`;
    expect(stdout, context).toBe(printed);
    if (stderr.includes('conflict between shard')) return expect(code, context).toBe(1);
    expect({ code, warns: /warning/.test(stderr), tree: treeOf(folder) }, context).toEqual({ code: 0, warns: false, tree: treeOf(local) });
    expect(existsSync(path.join(folder, 'results')), context).toBe(false);
  }
}

/** Without it, the project stays as it is, and all that the shards of two runs wrote is below `results/`, with receipts. */
export async function checkDownloadedRuns(grid: Grid, seed: number): Promise<void> {
  const random = seededRandom(seed);
  const { folder, corpgrid } = await projectFor(grid, random);
  const pristine = await copyOf(folder);
  const before = treeOf(folder);
  const results = path.join(folder, 'results');
  let expected: { name: string; shard: string; found: string }[] = [];
  for (const run of ['first', 'second']) {
    const { items, command } = programFor(random, run, folder);
    const written: typeof expected = [];
    let printed = '';
    for (const [n, item] of items.entries()) {
      const alone = await copyOf(pristine);
      printed += runHere(alone, command, item);
      for (const [name, found] of Object.entries(treeOf(alone)))
        if (before[name] !== found) written.push({ name, shard: `shard-00000${n}`, found });
    }
    const { code, stdout, stderr } = await corpgrid('run', '--each', '**/*.item', '--', 'sh', ...command, '{file}');
    const context = `${command[1]}\n${stderr}`;
    expect({ code, stdout, warns: /warning/.test(stderr) }, context).toEqual({ code: 0, stdout: printed, warns: false });
    expect(treeOf(folder), context).toEqual(before);
    expected = [...expected.filter(({ name }) => !written.some((each) => each.name === name)), ...written];
    const arrived = existsSync(results) ? treeOf(results) : {};
    for (const { name, shard, found } of expected)
      expect([arrived[name], arrived[`${shard}/${name}`]], `${name}\n${context}`).toContain(found);
  }
  const verified = await corpgrid('verify', 'results', '--grid-key', grid.gridKey);
  expect(verified, verified.stdout).toMatchObject({ code: 0, stdout: expect.not.stringContaining('no receipt covers') });
}
