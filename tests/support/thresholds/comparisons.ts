import { execFile } from 'node:child_process';
import path from 'node:path';
import { promisify } from 'node:util';

import { expect, it, onTestFinished } from 'vitest';

import { connect } from '#sdk/index.ts';

import { COMPARED, type Comparison, valueOf } from './table.ts';
import { PROGRAMS } from '../everyday-programs.ts';
import type { Grid } from '../grid.ts';
import { compareWithLocalRun } from '../local-comparison.ts';
import { CORPGRID } from '../run-corpgrid.ts';
import { seededBytes } from '../seeded-bytes.ts';
import { temporaryFolder } from '../temporary-folder.ts';
import { userFolder } from '../user-folder.ts';

/** The variables that lower the thresholds of a process. */
export const LOWERED = { NODE_OPTIONS: `--import=${new URL('lower.ts', import.meta.url).href}` };

type Files = Record<string, string | Buffer>;

/** The numbers just below, at and just above each threshold of a comparison. */
export function around(comparison: Comparison, isLowered = false): number[] {
  const values = COMPARED.filter((row) => row[3] === comparison).map(([file, constant, , , lowered]) =>
    isLowered && lowered !== undefined ? lowered : valueOf(file, constant),
  );
  return [...new Set(values.flatMap((value) => [value - 1, value, value + 1]))];
}

const numbers = (length: number): number[] => Array.from({ length }, (_, n) => n);

/** A file of each size, in a folder of its own. */
export function filesOf(sizes: readonly number[]): Record<string, Buffer> {
  return Object.fromEntries(sizes.map((size, n) => [`in/${String(n).padStart(5, '0')}/f`, seededBytes(size, n)]));
}

/** Shell text that prints what a program can see of the folder `in`. */
export const LIST = `find in -type f -perm -u+w | sort | xargs cksum`;

/** Runs two scripts in a folder with these files, and expects the same output. The first can use `corpgrid` and the empty folder `$OUT`. */
export async function expectSameOutput(grid: Grid, files: Files, remote: string, local: string, cli = {}): Promise<void> {
  const { folder } = await userFolder(grid, files);
  const access = { CORPGRID_URL: grid.url, CORPGRID_KEY: grid.adminKey, GRID_KEY: grid.gridKey, NODE: process.execPath, CLI: CORPGRID };
  const env = { ...process.env, ...access, ...cli, LC_ALL: 'C', OUT: await temporaryFolder('results') };
  const run = (script: string) =>
    promisify(execFile)('bash', ['-eo', 'pipefail', '-c', `corpgrid() { "$NODE" "$CLI" "$@" < "\${IN:-/dev/null}"; }\n${script}`], {
      cwd: folder,
      env,
    });
  const [{ stdout, stderr }, expected] = [await run(remote), await run(local)];
  expect(expected.stdout).not.toBe('');
  expect(stdout, stderr).toBe(expected.stdout);
  expect(stderr).not.toContain('warning:');
}

const EDIT = 'printf x >> ';
/** Each step changes its inputs: as the user's files, as an earlier step's files and folders, and all together. */
const PIPELINE = JSON.stringify({
  version: 1,
  jobs: {
    own: { workdir: false, shards: { each: 'in/*/f' }, run: `${EDIT}{file}`, outputs: ['in'] },
    files: { workdir: false, from: ['own'], shards: { each: 'in/*/f' }, run: `${EDIT}{file}`, outputs: ['in'] },
    folders: { workdir: false, from: ['files'], shards: { each: 'in/*/' }, run: `${EDIT}{file}/f`, outputs: ['in'] },
    all: { workdir: false, from: ['folders'], run: `for f in $(find in -type f); do ${EDIT}$f; done`, outputs: ['in'] },
  },
});

/** Declares the comparisons with local runs, below all thresholds and beyond each. */
export function compareAroundThresholds(gridOf: () => Grid, isLowered: boolean): void {
  const cli = isLowered ? { ...LOWERED, CLI: path.join(import.meta.dirname, 'cli-process.ts') } : {};
  const near = (comparison: Comparison): number[] => around(comparison, isLowered);
  const beyond = (comparison: Comparison): number => Math.max(...near(comparison));
  const same = (files: Files, remote: string, local: string): Promise<void> => expectSameOutput(gridOf(), files, remote, local, cli);
  const many = numbers(beyond('counts'));
  const large = [...near('sizes'), beyond('total')];
  const sets = Object.entries({ 'few small': [0, 1, 100], ...(isLowered ? { 'many large': [...many, ...large] } : { many, large }) });

  it.each(sets)('%s files are the same as a shared input, as arguments and as standard outputs', (_name, sizes) =>
    same(
      filesOf(sizes),
      `corpgrid run --no-workdir --input in -- sh -c '${LIST}; wc -c "$@"' sh in/*/f
       corpgrid run --no-workdir --each 'in/*/f' -- cat {file} | cksum`,
      `${LIST}; wc -c in/*/f; cat in/*/f | cksum`,
    ),
  );

  it.each(sets)('%s files are the same after a pipeline that edits them', (_name, sizes) =>
    same(
      { ...filesOf(sizes), 'steps.json': PIPELINE },
      `corpgrid submit steps.json --out "$OUT" >&2; cd "$OUT"; test -d in || cd shard-*; ${LIST}`,
      `for f in in/*/f; do printf xxxx >> $f; done; ${LIST}`,
    ),
  );

  it('JSON lines of any length and number arrive unchanged, also as one standard input', () => {
    const lines = [20, ...near('lines')].map((length, n) => `${`{"v":${n},"é":"`.padEnd(length - 3, 'x')}"}\n`).join('');
    // A field that the job names is in the shard table.
    const wide = numbers(Math.ceil(beyond('table') / 100_000)).map((n) => `{"v":"${String(n).padEnd(100_000)}"}\n`);
    const rows = `${lines}${wide.join('')}{"v":"short"}\n`;
    return same(
      { rows },
      `corpgrid run --no-workdir --jsonl rows --env V={v} -- cat | cksum; IN=rows corpgrid run --no-workdir --stdin -- cksum`,
      'cksum < rows; cksum < rows',
    );
  });

  it('each row of a long CSV file is in the table, with a receipt', () =>
    same(
      {
        'rows.csv': `n;word\n${numbers(beyond('rows'))
          .map((n) => `${n};w${n}\n`)
          .join('')}`,
      },
      `corpgrid run --csv rows.csv --table t.csv --out "$OUT" -- echo {word} >&2; corpgrid verify "$OUT" --grid-key "$GRID_KEY" &> verified; tail -n +2 t.csv | cut -d';' -f1,7`,
      'tail -n +2 rows.csv',
    ));

  it.each(isLowered ? ['tar'] : ['tar', 'find -newer and -mtime', 'links among the inputs'])(
    '%s gives the local result among many large inputs',
    (name) => {
      const { before = ':', run = 'false', ...program } = PROGRAMS[name] ?? {};
      const more = `seq ${many.length} | split -l 1 -a 4 - docs/0 && head -c ${beyond('sizes')} /dev/zero > docs/large`;
      const padded = { ...program, before: `${more} && ${before}`, run: `(${run}) | sort`, flags: ['--input', 'docs'] };
      return compareWithLocalRun(gridOf(), padded, cli);
    },
  );

  it.each([true, false])('a function returns values of any size and number unchanged (durable: %s)', async (durable) => {
    const grid = gridOf();
    const { folder: cwd } = await userFolder(grid, { 'echo.mjs': 'export default (value) => value;' });
    const client = await connect({ url: grid.url, key: grid.adminKey });
    const workers = await client.workers({ module: 'echo.mjs', cwd, environment: false, durable });
    onTestFinished(() => workers.close({ force: true }));
    // A threshold counts the framing of a value too, which has less than 80 bytes.
    const sizes = new Set(
      near('values').flatMap((size) => (isLowered || size > 2 ** 20 ? [0, 80] : numbers(80)).map((framing) => size - framing)),
    );
    const changed: number[] = [];
    for (const size of sizes) {
      const bytes = seededBytes(size, size);
      if (!bytes.equals((await workers.run(bytes)) as Buffer)) changed.push(size);
    }
    expect(changed).toEqual([]);
    const values = [
      ...numbers(isLowered ? 5_000 : beyond('calls')),
      ...numbers(Math.ceil(beyond('values') / 30_000)).map((n) => `${n}`.padEnd(60_000)),
    ];
    expect(await Array.fromAsync(workers.map(values))).toEqual(values);
  });
}
