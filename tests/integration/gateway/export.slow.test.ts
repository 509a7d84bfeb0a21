import { execFileSync, spawn } from 'node:child_process';
import { constants, existsSync } from 'node:fs';
import { type FileHandle, mkdir, open, readdir, readFile, rename, rm, stat, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { expect, it, onTestFinished } from 'vitest';

import { verifyReceipt } from '#contract/receipts/verify-receipt.ts';
import { sha256 } from '#runtime/identity/digest.ts';
import { verify } from '#runtime/identity/verify.ts';
import { endWithoutLeak, untilPresent } from '#tests/faults/grid-under-test.ts';
import { submitPicture, untilOver } from '#tests/support/fault-job.ts';
import { startGrid } from '#tests/support/grid.ts';
import { CORPGRID, runCorpgrid } from '#tests/support/run-corpgrid.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { upload } from './visitors.ts';

// The tiles are large enough to be stored as objects, and not inside their votes.
const PICTURE = { side: 80, tile: 40, samples: 1 };

/** Writes into a pipe once it has a reader. Calls `before` first, if given. */
async function feed(pipe: string, bytes: Uint8Array, before?: () => Promise<void>): Promise<void> {
  let writer: FileHandle | undefined;
  await waitUntil(`somebody reads ${pipe}`, async () => {
    writer = await open(pipe, constants.O_WRONLY | constants.O_NONBLOCK).catch(() => undefined);
    return writer !== undefined;
  });
  await before?.();
  await writer?.write(bytes);
  await writer?.close();
}

// Windows has no named pipes in its file system, and no signals.
it.runIf(process.platform !== 'win32')(
  'Ctrl-C leaves neither a hidden file with the grid’s key nor a folder that blocks the next import',
  async () => {
    const grid = await startGrid();
    onTestFinished(() => endWithoutLeak(grid));
    const [data, target, desk] = [path.join(grid.folder, 'data'), path.join(grid.folder, 'new'), path.join(grid.folder, 'desk')];
    const file = path.join(desk, 'grid.export');
    await mkdir(desk);

    /** Runs a command that reads a pipe, and sends it a signal midway. */
    async function interrupt(args: readonly string[], name: NodeJS.Signals, read: (signal: () => Promise<void>) => Promise<void>) {
      const child = spawn(process.execPath, [CORPGRID, 'db', ...args], { stdio: ['ignore', 'ignore', 'pipe'] });
      let output = '';
      child.stderr.on('data', (chunk: Buffer) => void (output += chunk.toString()));
      const ended = new Promise<number | null>((resolve) => child.once('close', resolve));
      await read(async () => {
        child.kill(name);
        await waitUntil('it has received the signal', () => output.includes('stopping'));
      });
      return ended;
    }

    const bytes = Buffer.from('an object');
    await upload(grid.client, bytes);
    // The second call claims the staged upload.
    const { sha256: name } = await upload(grid.client, bytes);
    const object = path.join(data, 'objects', 'sha256', name.slice(0, 2), name.slice(2));
    await rm(object);
    execFileSync('mkfifo', [object]);
    const exported = await interrupt(['export', file, '--data', data], 'SIGINT', (signal) =>
      feed(object, bytes, async () => {
        // The unfinished export and its object list.
        expect((await readdir(desk)).length).toBe(2);
        await signal();
      }),
    );
    expect([exported, await readdir(desk)]).toEqual([130, []]);

    await rm(object);
    await writeFile(object, bytes);
    expect((await grid.corpgrid('db', 'export', file, '--data', data)).code).toBe(0);
    const whole = await readFile(file);
    await rm(file);
    execFileSync('mkfifo', [file]);
    const imported = await interrupt(['import', file, '--data', target], 'SIGTERM', async (signal) => {
      // It reads the file once to check it, and again when it has a database to fill.
      await feed(file, whole);
      await waitUntil('it has a database', () => existsSync(path.join(target, 'pg18.json')));
      await feed(file, whole, signal);
    });
    expect([imported, existsSync(target)]).toEqual([143, false]);
    await rm(file);
    await writeFile(file, whole);
    expect(await grid.corpgrid('db', 'import', file, '--data', target)).toMatchObject({ code: 0 });
  },
);

it('a grid moves to a new folder: seals still verify, its machines reconnect, and work continues', async () => {
  const grid = await startGrid();
  onTestFinished(() => endWithoutLeak(grid));
  const agents = [await grid.startAgent('one'), await grid.startAgent('two')].map(({ device }) => device);
  await untilPresent(grid, agents);
  const job = await submitPicture(grid.client, PICTURE);
  expect((await untilOver(grid.client, job)).state).toBe('done');
  const receipts = await grid.client.receipts(job);
  const pictureOf = async (): Promise<Buffer> => Buffer.from(await (await grid.client.output(job, receipts.length - 1)).arrayBuffer());
  const picture = await pictureOf();

  const data = path.join(grid.folder, 'data');
  const file = path.join(grid.folder, 'grid.export');
  const written = await grid.corpgrid('db', 'export', file, '--data', data, '--json');
  expect(written).toMatchObject({ code: 0 });
  expect(JSON.parse(written.stdout)).toMatchObject({ gridKey: grid.gridKey });
  expect((await stat(file)).mode & 0o077).toBe(0);
  expect(await grid.corpgrid('db', 'export', file, '--data', data)).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('already exists'),
  });
  expect(await grid.corpgrid('db', 'import', file, '--data', data)).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('already contains a grid'),
  });
  await writeFile(`${file}.foreign`, 'something else');
  const foreign = await grid.corpgrid('db', 'import', `${file}.foreign`, '--data', `${data}.new`);
  expect(foreign).toMatchObject({ code: 2, stderr: expect.stringContaining('is not a grid export') });
  expect(existsSync(`${data}.new`)).toBe(false);

  await grid.coordinator.stop();
  const away = { S3_ENDPOINT: 'http://127.0.0.1:1', S3_BUCKET: 'grid', S3_ACCESS_KEY_ID: 'key', S3_SECRET_ACCESS_KEY: 'secret' };
  const failed = await runCorpgrid(['db', 'export', `${file}.none`, '--data', data], away);
  expect(failed, 'it printed the error, but did not exit').toMatchObject({ code: 3, stderr: expect.stringContaining('S3_ENDPOINT') });
  await rename(data, `${data}.old`);
  expect(await grid.corpgrid('db', 'import', file, '--data', data, '--json')).toMatchObject({ code: 0 });
  await grid.restartCoordinator();

  expect(await grid.client.receipts(job)).toEqual(receipts);
  for (const receipt of receipts) expect(verifyReceipt(receipt, { sha256, verify, gridKey: grid.gridKey }).ok).toBe(true);
  expect(await pictureOf()).toEqual(picture);
  await untilPresent(grid, agents);
  expect((await untilOver(grid.client, await submitPicture(grid.client, PICTURE))).state).toBe('done');
});
