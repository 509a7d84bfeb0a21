import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { closeSync, globSync, openSync, rmSync } from 'node:fs';
import path from 'node:path';

import { CACHE_FOLDERS } from '#agent/bundle/caches.ts';
import type { AttemptDetail } from '#contract/api/live.ts';
import { damage } from '#tests/support/damage.ts';

import { openNotebook } from './week-notebook.ts';
import { type Office, until } from './week-office.ts';
import type { Compare, Submitted } from './week-person.ts';
import type { Team } from './week-team.ts';

/** What happens once in the week. Each event asserts that the grid has noticed it, and compares the results of the affected jobs. */

export interface Week {
  readonly office: Office;
  readonly design: Team;
  readonly research: Team;
  readonly compare: Compare;
}

/** An environment has more files than one process may open. */
const FILES_PER_HOLDER = 500;

const inStates = ({ states }: Office, pattern: string): string[] =>
  globSync(Object.values(states).map((state) => path.join(state, pattern)));

/** One file for each shard that waits in `hold.sh`. */
const heldShards = (office: Office): string[] => inStates(office, 'work/*/root/tmp/held');

function releaseShards(office: Office): void {
  for (const file of heldShards(office)) rmSync(file, { force: true });
}

async function finishHeld(office: Office, job: Submitted): Promise<void> {
  const timer = setInterval(() => releaseShards(office), 500);
  await job.collect().finally(() => clearInterval(timer));
}

async function attemptsOf({ owner, id, shards }: Submitted): Promise<AttemptDetail[]> {
  const details = await Promise.all(Array.from({ length: shards }, (_, shard) => owner.client.shard(id, shard)));
  return details.flatMap(({ attempts }) => attempts);
}

/** The program is installed only in its user's folder. */
export async function bringProgram({ design, compare }: Week): Promise<void> {
  const [, person] = design.people;
  const program = path.join(person.folder, '../opt/sqlite/bin/sqlite3');
  await person.sh(`install -D "$(command -v sqlite3)" '${program}'`);
  const command = `'${program}' :memory: 'select {shard}, sum(value * value % (7 + {shard})) from generate_series(1, 9999)'`;
  compare('the repaired run', await person.sh(`corpgrid run -- ${command}`), await person.sh(command.replaceAll('{shard}', '0')));
  person.shardsReceived += 1;
  await person.run('brought', 3, command, `--bring '${program}'`);
}

/** One person fills the grid while a notebook is open. A colleague and the other tenant get room, and no work is lost. */
export async function makeRoomBesideNotebook({ office, design, research, compare }: Week): Promise<void> {
  const [holder, colleague, analyst] = design.people;
  const notebook = await openNotebook(analyst, compare);
  // The build of its environment.
  analyst.shardsReceived += 1;
  await notebook.run('squares = [n * n % 9973 for n in range(5000)]; print(sum(squares))');

  // An idle session would lend its core to a newcomer, so that only one shard had to make room.
  const typeUntil = (what: string, check: () => Promise<boolean>): Promise<void> => until(what, () => notebook.run('pass').then(check));

  const sweep = await holder.submit('sweep', 2 * office.slots, 'sh hold.sh factor 7000{shard}', '--copies off');
  await typeUntil('the sweep fills the grid', async () => (await office.withFreeSlots()).length === 0);
  const { tenants, others } = await research.people[0].client.currentUsage();
  assert(others.running > 0 && tenants.every(({ tenant }) => tenant === 'research'), 'another tenant must appear only as a sum');
  const newcomers = [colleague, research.people[1]];
  const small = await Promise.all(newcomers.map((person) => person.submit('small', 1, `sh long.sh ${person.name}`)));
  await typeUntil('two shards have made room', async () => ((await holder.client.job(sweep.id)).interruptions?.displaced ?? 0) >= 2);
  await notebook.run('print(max(squares))');
  await Promise.all(small.map((job) => job.collect()));
  await finishHeld(office, sweep);
  const { interruptions } = await holder.client.job(sweep.id);
  assert.partialDeepStrictEqual(interruptions, { restarts: 0, lostSeconds: 0 });

  await notebook.run('import pathlib; print(pathlib.Path("squares.txt").write_text(str(squares)))');
  await notebook.close('squares.txt');
}

/** `factor` fails only on desk-1. The job has no retries. */
export async function breakMachine({ office, research }: Week): Promise<void> {
  const { pid, device } = office.agent('desk-1');
  const onMachine = `nsenter --mount --target ${pid}`;
  await office.admin(`${onMachine} mount --bind /usr/bin/false /usr/bin/factor`);
  const job = await research.people[1].run('factors', 2 * office.slots, `sh -ec 'factor 9000{shard}; sleep $((ON_GRID * 3))'`);
  await office.admin(`${onMachine} umount /usr/bin/factor`);
  const overruled = (await attemptsOf(job)).filter((attempt) => attempt.overruled);
  assert.deepEqual(new Set(overruled.map((attempt) => attempt.device)), new Set([device]));
  assert.match((await job.owner.client.job(job.id)).warning ?? '', /desk-1/);
}

/** One byte of a cached input changes before the running shards read it. With this many files, they read the cache through an overlay. */
export async function damageCache({ office, research }: Week): Promise<void> {
  const [, , person] = research.people;
  await person.sh('mkdir -p ../rows; for n in $(seq 300); do echo "row $n" > ../rows/$n.row; done');
  const read = `sh -c 'cat $([ "$ON_GRID" ] || echo ../)rows/*.row | LC_ALL=C sort | sha256sum'`;
  const job = await person.submit('rows', 3, `sh hold.sh ${read}`, '--input ../rows');
  await until('the shards have their inputs', () => heldShards(office).length === job.shards);
  for (const file of inStates(office, 'bundles/*/files/**/150.row')) await damage(file, 'one byte changed');
  await finishHeld(office, job);
  assert.match((await attemptsOf(job)).map(({ reason }) => reason).join(), /150\.row was changed or removed on its machine/);
}

/** Returns a function that frees the space. */
async function fill(office: Office, folder: string): Promise<() => void> {
  const file = path.join(folder, 'filler');
  // Other processes write meanwhile, so the free space is not known in advance.
  await assert.rejects(office.admin(`LC_ALL=C cat /dev/zero >> '${file}'`), /No space left/);
  return () => rmSync(file);
}

/** Keeps the files in an agent's caches open, so that evicting them frees no space. */
function keepCachesOpen(state: string): DisposableStack {
  const entries = globSync(`{${Object.values(CACHE_FOLDERS).join()}}/**`, { cwd: state, withFileTypes: true });
  const files = entries.filter((entry) => entry.isFile()).map((entry) => path.join(entry.parentPath, entry.name));
  const holders = new DisposableStack();
  for (let start = 0; start < files.length; start += FILES_PER_HOLDER) {
    const descriptors = files.slice(start, start + FILES_PER_HOLDER).map((file) => openSync(file, 'r'));
    // `cat` inherits the descriptors, and waits for the end of its input.
    holders.adopt(spawn('cat', { stdio: ['pipe', 'ignore', 'ignore', ...descriptors] }), (holder) => void holder.kill());
    for (const descriptor of descriptors) closeSync(descriptor);
  }
  return holders;
}

/** A desktop with a full disk gets no shards. Finished results wait while the coordinators' disk is full. */
export async function fillDisks({ office, design, research }: Week): Promise<void> {
  const { client } = office.grid;
  const { device } = office.agent('desk-2');
  // The agent evicts its caches one by one, also after its report. That would end the fault too early.
  using cached = keepCachesOpen(office.disks.desk);
  const freeDesk = await fill(office, office.disks.desk);
  await until('the desktop reports its full disk', async () => (await client.device(device)).diskFull === true);
  const job = await design.people[2].submit('tables', office.slots, 'sh hold.sh seq -s , {shard} 20000', '--copies off');
  await until('the other machines are full', async () => (await office.withFreeSlots()).every((name) => name === 'desk-2'));
  await until('shards have started', () => heldShards(office).length > 0);

  const freeData = await fill(office, office.disks.data);
  await until('the coordinator reports its full disk', async () => (await client.why(job.id)).hold === 'disk');
  releaseShards(office);
  await until('a result waits on its agent', async () => /had to wait/.test((await client.job(job.id)).warning ?? ''));
  await assert.rejects(research.people[0].submit('refused', 1, 'true'), /disk full/);
  assert.equal((await client.job(job.id)).votes, 0, 'the coordinator accepted a result while its disk was full');
  freeData();
  await finishHeld(office, job);
  assert(!(await attemptsOf(job)).some((attempt) => attempt.device === device), 'the desktop with the full disk got a shard');
  assert.equal((await client.job(job.id)).interruptions?.restarts ?? 0, 0, 'a result that waited was computed again');
  cached.dispose();
  freeDesk();
  await until('the desktop has space again', async () => (await client.device(device)).diskFull === undefined);
}

/** The coordinators lose their database and their files while `running` jobs are unfinished. The caller collects those. */
export async function restoreBackup({ office, design, compare }: Week, running: readonly Submitted[]): Promise<void> {
  const { client } = office.grid;
  const [person] = design.people;
  const readEarlierResult = (): Promise<string> => design.people[2].sh('corpgrid results tables');
  const earlierResult = await readEarlierResult();
  await office.startBackups();
  const later = await person.run('later', 1, 'factor 1001');
  await office.loseAndRestore();
  const unfinished = await office.query<{ id: string }>('select id from jobs where finished_at is null');
  assert(
    running.some((job) => unfinished.some(({ id }) => id === job.id)),
    'the backup has no unfinished job',
  );
  await office.startCoordinators();
  await until('all agents have reconnected', async () => (await client.cluster()).present === Object.keys(office.states).length);

  await assert.rejects(person.client.job(later.id), { code: 'NOT_FOUND' });
  person.shardsReceived -= later.shards;
  compare('a result from before the backup', await readEarlierResult(), earlierResult);
  const { damaged, missing } = await client.verifyObjects(false);
  assert.deepEqual([...damaged, ...missing], []);
  assert.match(await office.admin('corpgrid events'), /restore/);
}
