import { mkdir, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { expect, it } from 'vitest';

import { seededRandom } from '#runtime/simulation/random.ts';
import { damage, DAMAGES } from '#tests/support/damage.ts';
import type { Grid } from '#tests/support/grid.ts';
import { runCorpgrid } from '#tests/support/run-corpgrid.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { startAgents, startTestGrid } from './grid-under-test.ts';

/** Damages each kind of file of a coordinator in each way. A job must give the right result, or a message must name the damage. */

const NUMBERS = Array.from({ length: 3_000 }, (_, n) => `${n}\n`).join('');
/** The coordinator needs no help with these, so they are damaged together. */
const REPAIRED = [
  'pg18/postmaster.pid',
  'pg18/postmaster.opts',
  'pg18.json',
  'pg18.owner',
  'pg18.log',
  'reserve',
  'disk-history.json',
  'tls/cert.pem',
  'usage/a.jsonl',
];
const NAMED = ['pg18/PG_VERSION', 'pg18.secret', 'keys/grid.key', 'keys/secrets.key'];
/** PostgreSQL restarts within a minute if its lock file is damaged, and would need its version file then. */
const AFTER_CRASH = ['pg18/PG_VERSION'];

/** Submits a job whose input and output are objects of its own. */
async function submit(grid: Grid, label: string, ...more: string[]) {
  await writeFile(path.join(grid.folder, 'in.txt'), label + NUMBERS);
  const env = { CORPGRID_URL: grid.url, CORPGRID_KEY: grid.adminKey, ...(grid.pin && { CORPGRID_PIN: grid.pin }) };
  const run = ['run', '--no-wait', '--json', '--no-workdir', '--input', 'in.txt', ...more, '--', 'cat', 'in.txt', 'in.txt'];
  const sent = await runCorpgrid(run, env, grid.folder);
  const { id } = JSON.parse(sent.stdout || '{}') as { id?: string };
  const ended = () => waitUntil('the job ends', async () => (await grid.client.job(id ?? '')).finishedAt !== null, 90_000);
  async function outcome(named: RegExp): Promise<'right' | 'named'> {
    const out = path.join(grid.folder, `out-${id}`);
    const { code, stdout, stderr } = id === undefined ? sent : await ended().then(() => grid.corpgrid('results', id, '--out', out));
    if (code !== 0) {
      const job = id === undefined ? undefined : await grid.client.job(id);
      expect.soft(job?.state === 'failed' ? job.reasons[0]?.reason : stdout + stderr, label).toMatch(named);
      return 'named';
    }
    const texts = await Promise.all((await filesIn(out)).map((file) => readFile(file, 'utf8')));
    expect(texts, label).toContain((label + NUMBERS).repeat(2));
    return 'right';
  }
  return { ended, outcome };
}

async function filesIn(folder: string): Promise<string[]> {
  const entries = await readdir(folder, { recursive: true, withFileTypes: true });
  return entries.flatMap((entry) => (entry.isFile() ? path.join(entry.parentPath, entry.name) : []));
}

it.for(DAMAGES)('state files are repaired or named: %s', { timeout: 240_000 }, async (kind) => {
  const random = seededRandom(DAMAGES.indexOf(kind));
  const grid = await startTestGrid({ more: ['--tls', 'auto'] });
  const at = (name: string): string => path.join(grid.folder, 'data', name);
  const [agent] = await startAgents(grid, ['desk']);
  await grid.corpgrid('devices', 'set', agent?.device ?? '', '--trusted', 'on');
  await grid.client.setSecret('TOKEN', 'correct-horse');
  await mkdir(at('usage'), { recursive: true });
  await writeFile(at('usage/a.jsonl'), '\n[]');
  const intact = new Map(await Promise.all(NAMED.map(async (name) => [name, await readFile(at(name))] as const)));

  const during = await submit(grid, 'during', '--secret', 'TOKEN');
  for (const name of [...REPAIRED, ...NAMED]) if (!AFTER_CRASH.includes(name)) await damage(at(name), kind, random);
  expect(await during.outcome(/^$/)).toBe('right');

  // PostgreSQL removes its lock file when it stops, unless the machine crashes.
  const lock = await readFile(at('pg18/postmaster.pid')).catch(() => null);
  await grid.coordinator.stop();
  if (lock !== null) await writeFile(at('pg18/postmaster.pid'), lock);
  for (const name of AFTER_CRASH) await damage(at(name), kind, random);
  const named: string[] = [];
  for (;;) {
    const failure = await grid.restartCoordinator().catch((error: Error) => error.message.replace(/^.*\ncorpgrid: /s, ''));
    if (failure === undefined) break;
    expect(failure).toContain('fix: ');
    const name = NAMED.find((one) => failure.includes(path.basename(one)) && !named.includes(one)) ?? expect.unreachable(failure);
    named.push(name);
    if (/pg18.secret|grid.key/.test(name)) await rm(at(name));
    else await writeFile(at(name), intact.get(name) ?? '');
  }
  const after = await (await submit(grid, 'after', '--secret', 'TOKEN')).outcome(/secrets\.key|cannot be decrypted/);
  console.log(`${kind}: named at the start: ${named.join(', ')}; the next job: ${after}`);
});

it('damaged objects give the right result, or are named', { timeout: 400_000 }, async () => {
  const random = seededRandom(1);
  const grid = await startTestGrid();
  const seen = new Set<string>();
  async function newObjects(): Promise<string[]> {
    const files = (await filesIn(path.join(grid.folder, 'data/objects/sha256'))).filter((file) => !seen.has(file)).sort();
    for (const file of files) seen.add(file);
    return files;
  }
  const jobs = new Map<string, Awaited<ReturnType<typeof submit>>>();
  for (const kind of DAMAGES) {
    jobs.set(`input of a waiting job ${kind}`, await submit(grid, `input ${kind}`));
    for (const file of await newObjects()) await damage(file, kind, random);
    await submit(grid, `stored ${kind}`);
    for (const file of await newObjects()) await damage(file, kind, random);
    jobs.set(`input before the job ${kind}`, await submit(grid, `stored ${kind}`));
    await newObjects();
  }
  await startAgents(grid, ['desk']);
  for (const job of jobs.values()) await job.ended();
  for (const kind of DAMAGES) {
    await newObjects();
    const job = await submit(grid, `output ${kind}`);
    await job.ended();
    for (const file of await newObjects()) await damage(file, kind, random);
    jobs.set(`output ${kind}`, job);
  }
  for (const [label, job] of jobs) console.log(`${label}: ${await job.outcome(/damaged|missing|lost/)}`);
});
