import { chmod, cp, mkdir, readdir, readFile, rm, stat } from 'node:fs/promises';
import path from 'node:path';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { binariesIn, findBinaries } from '#runtime/database/embedded/binaries.ts';
import { clusterFolder } from '#runtime/database/embedded/cluster-folder.ts';
import { readClusterState } from '#runtime/database/embedded/cluster-state.ts';
import { type EmbeddedOptions, startEmbedded } from '#runtime/database/embedded/embedded-server.ts';
import { postgresIn } from '#runtime/database/embedded/processes.ts';
import { chooseRunAs, NOBODY, availableModes } from '#runtime/database/embedded/run-as.ts';
import { realHost } from '#runtime/host.ts';
import { logRecord } from '#tests/support/log-record.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

/** The fallback modes apply only to root. Other users run the server as themselves. */
const root = process.platform === 'linux' && process.getuid?.() === 0;

async function run(options: Pick<EmbeddedOptions, 'dataFolder' | 'modes' | 'relocationFolder' | 'binaries'>, statement: string) {
  const server = await startEmbedded({ ...options, log: logRecord(), host: realHost() });
  onTestFinished(() => server.stop());
  const client = await server.connect();
  const rows = await client.query(statement);
  const [where] = await client.query<{ folder: string }>("select current_setting('data_directory') as folder");
  await client.close();
  // A backend may exit between being listed and being inspected.
  const stats = await Promise.allSettled((await postgresIn(where?.folder ?? '')).map((pid) => stat(`/proc/${pid}`)));
  const owners = stats.flatMap((each) => (each.status === 'fulfilled' ? [each.value.uid] : []));
  await server.stop();
  expect(await postgresIn(where?.folder ?? '')).toEqual([]);
  return { rows, folder: where?.folder ?? '', owners: [...new Set(owners)] };
}

describe.runIf(root)('root', () => {
  it('has a working mode on this machine', async () => {
    expect(availableModes()).toEqual(['namespace', 'nobody']);
    expect(['namespace', 'nobody']).toContain((await chooseRunAs()).way);
  });

  it('does not take a PATH without programs for a machine that forbids other users', async () => {
    vi.stubEnv('PATH', '/nowhere');
    onTestFinished(() => void vi.unstubAllEnvs());
    expect((await chooseRunAs()).way).toBe('nobody');
  });

  it('without any mode gets a clear error that names DATABASE_URL', async () => {
    await expect(chooseRunAs([])).rejects.toMatchObject({ code: 'DATABASE', fix: expect.stringContaining('DATABASE_URL') });
  });

  it('as the user nobody keeps the data in a folder that this user can enter, and changes its owner', async () => {
    const dataFolder = await temporaryFolder('open');
    await chmod(dataFolder, 0o755);
    const relocationFolder = path.join(dataFolder, 'relocated');
    const made = await run({ dataFolder, modes: ['nobody'], relocationFolder }, 'select 1 as one');
    expect(made).toMatchObject({ rows: [{ one: 1 }], folder: path.join(dataFolder, 'pg18'), owners: [NOBODY] });
    expect((await stat(path.join(dataFolder, 'pg18', 'PG_VERSION'))).uid).toBe(NOBODY);
    expect((await stat(path.join(dataFolder, 'pg18.secret'))).uid).toBe(0);
  });

  it('as the user nobody relocates programs and existing data out of a folder that only root can enter', async () => {
    const outside = await temporaryFolder('relocated');
    await chmod(outside, 0o755);
    const relocationFolder = path.join(outside, 'relocated');
    const closed = await temporaryFolder('closed');
    const dataFolder = path.join(closed, 'data');
    await mkdir(path.join(closed, 'package'));
    await cp((await findBinaries()).root, path.join(closed, 'package'), { recursive: true, verbatimSymlinks: true });
    const binaries = binariesIn(path.join(closed, 'package'));

    const before = await run({ dataFolder, modes: ['namespace'], relocationFolder, binaries }, 'create table kept as select 5 as value');
    expect(before).toMatchObject({ folder: path.join(dataFolder, 'pg18'), owners: [0] });

    const moved = await run({ dataFolder, modes: ['nobody'], relocationFolder, binaries }, 'select value from kept');
    expect(moved).toMatchObject({ rows: [{ value: 5 }], owners: [NOBODY] });
    expect(moved.folder.startsWith(`${relocationFolder}/data-`)).toBe(true);
    expect((await readClusterState(clusterFolder(dataFolder).state))?.place).toBe(moved.folder);
    await expect(stat(path.join(dataFolder, 'pg18'))).rejects.toMatchObject({ code: 'ENOENT' });
    expect((await stat(moved.folder)).mode & 0o777, 'nobody else may read it').toBe(0o700);

    const again = await run({ dataFolder, modes: ['nobody'], relocationFolder, binaries }, 'select value from kept');
    expect(again).toEqual(moved);
    const back = await run({ dataFolder, modes: ['namespace'], relocationFolder, binaries }, 'select value from kept');
    expect(back, 'the location is kept when a preferred way to run PostgreSQL becomes available').toMatchObject({
      rows: [{ value: 5 }],
      folder: moved.folder,
      owners: [0],
    });
  });

  it('as the user nobody creates a new cluster directly at the relocated place', async () => {
    const outside = await temporaryFolder('relocated');
    await chmod(outside, 0o755);
    const closed = await temporaryFolder('closed');
    const made = await run({ dataFolder: closed, modes: ['nobody'], relocationFolder: path.join(outside, 'relocated') }, 'select 1 as one');
    expect(made).toMatchObject({ rows: [{ one: 1 }], owners: [NOBODY] });
    expect(made.folder.startsWith(outside)).toBe(true);
    expect(await readFile(path.join(made.folder, 'PG_VERSION'), 'utf8')).toBe('18\n');
  });

  it('as the user nobody moves aside a relocated database whose data folder was deleted', async () => {
    const outside = await temporaryFolder('relocated');
    await chmod(outside, 0o755);
    const closed = await temporaryFolder('closed');
    const options = {
      dataFolder: path.join(closed, 'data'),
      modes: ['nobody'],
      relocationFolder: path.join(outside, 'relocated'),
    } as const;
    const first = await run(options, 'create table kept as select 5 as value');
    await rm(options.dataFolder, { recursive: true });
    const second = await run(options, "select to_regclass('kept') as kept");
    expect(second).toMatchObject({ rows: [{ kept: null }], folder: first.folder });
    const beside = await readdir(path.dirname(first.folder));
    expect(beside.toSorted()).toEqual(['pg18', expect.stringMatching(/^pg18\.orphan-[0-9a-f]{8}$/)]);
    await rm(first.folder, { recursive: true });
    await expect(run(options, 'select 1'), 'its container was replaced').rejects.toMatchObject({ code: 'DATABASE', path: first.folder });
  });
});
